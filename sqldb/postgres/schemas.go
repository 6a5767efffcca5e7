package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// A layout describes the tables that share an unqualified name. The name resolves through each login's search_path, so
// two logins can use different tables and both acquire the same lock.
type layout struct {
	own      string // the qualified table that the name resolves to, or that CREATE TABLE would create
	exists   bool   // own exists
	view     bool   // own is a view or foreign table, which presumably refers to one of the others
	other    string // the alphabetically first lock table in another schema, or ""
	more     int    // number of lock tables besides own and other
	explicit bool   // the client set search_path itself
}

// layoutQuery reads the catalogs, which also list tables that the login has no privileges on. Unlike to_regclass, it
// bypasses the session's caches. It checks the columns to exclude other libraries' tables of the same name.
const layoutQuery = `WITH named AS (
	SELECT c.oid, c.relkind, c.relpersistence, format('%I.%I', n.nspname, c.relname) AS name,
		array_position(current_schemas(true), n.nspname) AS rank
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relname = lower($1::text)::name
), own AS (
	SELECT * FROM named WHERE rank IS NOT NULL ORDER BY rank LIMIT 1
), others AS (
	SELECT name FROM named WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND oid NOT IN (SELECT oid FROM own)
		AND 3 = (SELECT count(*) FROM pg_attribute WHERE attrelid = named.oid AND attname IN ('token', 'locked_by', 'expires_at'))
)
SELECT COALESCE((SELECT name FROM own), COALESCE(quote_ident(current_schema()), 'SCHEMA') || '.' || lower($1::text)),
	EXISTS (SELECT FROM own), EXISTS (SELECT FROM own WHERE relkind IN ('v', 'f')),
	COALESCE((SELECT min(name COLLATE "C") FROM others), ''), (SELECT GREATEST(count(*) - 1, 0) FROM others),
	EXISTS (SELECT FROM pg_settings WHERE name = 'search_path' AND source IN ('client', 'session'))`

type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

func readLayout(ctx context.Context, q querier, table string) (l layout, err error) {
	err = q.QueryRowContext(ctx, layoutQuery, table).Scan(&l.own, &l.exists, &l.view, &l.other, &l.more, &l.explicit)
	return l, err
}

// sharedTable returns the table that all clients should use. Every login must get the same answer, or clients that
// follow the advice would only swap tables.
func (l layout) sharedTable() string {
	if l.exists {
		return min(l.own, l.other)
	}
	return l.other
}

// ambiguous reports whether another login could resolve the name to another lock table. A client that sets search_path has
// chosen its schema, as with a qualified name.
func (l layout) ambiguous() bool { return l.other != "" && !l.view && !l.explicit }

// problem returns a message that names both tables and explains the fix.
func (l layout) problem() string {
	others := l.other
	if l.more > 0 {
		others = fmt.Sprintf("%s (and %d more)", l.other, l.more)
	}
	state := "locks in " + l.own + " do not exclude locks in " + others
	if !l.exists {
		state = "the lock table " + others + " is outside this login's search_path, and locks in a new table would not exclude its locks"
	}
	first := "grant access to " + l.sharedTable()
	if l.exists || l.more > 0 {
		first = "stop all clients that do not use " + l.sharedTable() + ", grant them access to it,"
	}
	return fmt.Sprintf("%s: to share locks, %s and set table=%s in every client's URL (Options.Table); "+
		"to keep them separate, set table=%s", state, first, l.sharedTable(), l.own)
}

// creationLock is the key of the advisory lock that serializes creation: "lockctl" in ASCII.
const creationLock = "30521770278876268"

// create creates the table unless it exists. For an unqualified name it never shadows a table later in the
// search_path, and it refuses to create a second table unless the client chose its schema by setting search_path.
func create(ctx context.Context, db *sql.DB, table string, policy publication.Policy) error {
	if err := checkRestoreIfMissing(ctx, db, table); err != nil {
		return err
	}
	// At a stricter level, the snapshot would predate the wait for the advisory lock.
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // fails after Commit
	if !strings.Contains(table, ".") {
		if _, err := tx.ExecContext(ctx, "SELECT pg_advisory_xact_lock("+creationLock+")"); err != nil {
			return err
		}
		l, err := readLayout(ctx, tx, table)
		switch {
		case err != nil || l.exists:
			return err
		case l.ambiguous():
			return fmt.Errorf("%w: %s", recipes.ErrInvalid, l.problem())
		}
	}
	var exists bool
	if err := tx.QueryRowContext(ctx, "SELECT to_regclass($1) IS NOT NULL", table).Scan(&exists); err != nil || exists {
		return err
	}
	for _, statement := range []string{DDL(table), heldIndexDDL(table)} {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	if err := policy.Check(ctx, tx, table); err != nil {
		return err
	}
	return tx.Commit()
}

// checkOtherTables returns an error if an unqualified name is ambiguous.
func checkOtherTables(ctx context.Context, q querier, o *sqldb.Options) error {
	table, err := o.TableName()
	if err != nil || strings.Contains(table, ".") {
		return err
	}
	switch l, err := readLayout(ctx, q, table); {
	case sqlState(err) == "42501": // a login that cannot read the catalogs can still use its table
		return nil
	case err != nil:
		return err
	case l.ambiguous():
		return fmt.Errorf("%w: %s", recipes.ErrInvalid, l.problem())
	}
	return nil
}

// checkOnFirstUse returns a Dialect.Check that calls checkOtherTables until that succeeds, because Open sends no requests.
func checkOnFirstUse(o *sqldb.Options) func(context.Context, *sql.Conn) error {
	var passed atomic.Bool
	return func(ctx context.Context, conn *sql.Conn) error {
		if passed.Load() {
			return nil
		}
		if err := checkOtherTables(ctx, conn, o); err != nil {
			return err
		}
		passed.Store(true)
		return nil
	}
}

// checkSchemaParameter checks a table that the URL's schema parameter has qualified. Some poolers drop unknown parameters,
// so an older version with the same URL may be using the table in the default search_path. If that table exists,
// checkSchemaParameter refuses to add another one.
func checkSchemaParameter(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	l, err := readLayout(ctx, db, unqualified(o.Table))
	var adds bool
	if err == nil && l.exists && !l.view {
		const query = `SELECT to_regclass($1) IS NULL`
		err = db.QueryRowContext(ctx, query, o.Table).Scan(&adds)
	}
	if err != nil {
		return Fault(oneline.Error(err))
	}
	if !adds {
		return nil
	}
	return fmt.Errorf("%w: the URL's schema parameter selects %s, whose locks do not exclude those in %s: "+
		"to share locks, set table=%[3]s; to keep them separate, set table=%[2]s", recipes.ErrInvalid, o.Table, l.own)
}

// prepare is sqldb.Prepare with the check for other tables.
func prepare(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	strict := *o
	strict.AllowMissing = false // the table may be in another schema
	err := sqldb.Prepare(ctx, db, creatingDialect(dialPolicy(o)), &strict)
	if err != nil && (!o.Existing || !errors.Is(err, recipes.ErrNoStore)) {
		return err
	}
	if err := checkOtherTables(ctx, db, o); err != nil { // a missing table's error would advise creating it
		return Fault(err)
	}
	if err != nil && o.AllowMissing {
		return sqldb.Prepare(ctx, db, dialect(), o)
	}
	return err
}
