package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/connect/reach"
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

// refused reports whether create must refuse to add another lock table.
func (l layout) refused() bool { return !l.exists && l.other != "" && !l.explicit }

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
		case l.refused():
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

// warnOfOtherTables calls Options.Warn if an unqualified name also matches a lock table in another schema. It returns
// the layout if it did.
func warnOfOtherTables(ctx context.Context, db *sql.DB, o *sqldb.Options) layout {
	table, err := o.TableName()
	if err != nil || o == nil || o.Warn == nil || strings.Contains(table, ".") {
		return layout{}
	}
	// A login that cannot read the catalogs can still use its table.
	l, err := readLayout(ctx, db, table)
	if err != nil || l.other == "" || l.view {
		return layout{}
	}
	o.Warn(l.problem())
	return l
}

// checkSchemaParameter checks a table that the URL's schema parameter has qualified. Some poolers drop unknown parameters,
// so an older version with the same URL may be using the table in the default search_path. If that table exists,
// checkSchemaParameter refuses to add another one, or warns if both exist.
func checkSchemaParameter(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	l, err := readLayout(ctx, db, unqualified(o.Table))
	var exists, differs bool
	if err == nil && l.exists && !l.view {
		const query = `SELECT to_regclass($1) IS NOT NULL, to_regclass($1) IS DISTINCT FROM to_regclass($2)`
		err = db.QueryRowContext(ctx, query, o.Table, l.own).Scan(&exists, &differs)
	}
	if err != nil {
		return Fault(oneline.Error(err))
	}
	if !differs {
		return nil
	}
	problem := fmt.Sprintf("the URL's schema parameter selects %s, whose locks do not exclude those in %s: "+
		"to share locks, set table=%[2]s; to keep them separate, set table=%[1]s", o.Table, l.own)
	if !exists {
		return fmt.Errorf("%w: %s", recipes.ErrInvalid, problem)
	}
	if o.Warn != nil {
		o.Warn(problem)
	}
	return nil
}

// prepare is sqldb.Prepare with the check for other tables.
func prepare(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	strict := *o
	strict.AllowMissing = false // the table may be in another schema
	err := sqldb.Prepare(ctx, db, creatingDialect(dialPolicy(o)), &strict)
	if err != nil && (!o.Existing || !errors.Is(err, recipes.ErrNoStore)) {
		return err
	}
	if l := warnOfOtherTables(ctx, db, o); err != nil && l.refused() { // err advises creating the table
		text := fmt.Sprintf("%v: this login's search_path has no lock table: set table=%s in the URL (Options.Table)", recipes.ErrInvalid, l.sharedTable())
		return &reach.Error{Text: text, Kind: recipes.ErrInvalid, Cause: err}
	}
	if err != nil && o.AllowMissing {
		return sqldb.Prepare(ctx, db, dialect(), o)
	}
	return err
}
