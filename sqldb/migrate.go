package sqldb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// SchemaAdvice ends the error for tables and routines that are missing and cannot be created. It is intended for the
// subpackages.
const SchemaAdvice = `as a user with the CREATE privilege, run the SQL that "lockctl schema" prints, or call Migrate`

// ErrCreateDenied is wrapped by the error of [Prepare] if the user may not create the missing lock table.
var ErrCreateDenied = errors.New("creating the lock table was denied")

// Migrate creates the lock table if it does not exist, and adds the indexes that older tables lack. The table works
// without them, so a failure to add one is only reported to Options.Warn.
func Migrate(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	table, err := o.TableName()
	if err != nil {
		return err
	}
	err = create(ctx, db, d, table)
	if err != nil { // PostgreSQL fails if another client creates the table concurrently
		err = create(ctx, db, d, table)
	}
	if err != nil {
		return cmp.Or(reservedWordError(err, table), fmt.Errorf("create table %s: %w", table, err))
	}
	for _, index := range []struct {
		statements func(string) []string
		exists     func(string) string
		without    string
	}{
		{d.Index, d.Indexed, "Guard blocks renewals"},
		{d.HeldIndex, d.HeldIndexed, "listing reads the rows of released locks"},
	} {
		if index.statements == nil {
			continue
		}
		if err := addIndex(ctx, db, index.exists(table), index.statements(table)); err != nil && o != nil && o.Warn != nil {
			o.Warn(fmt.Sprintf("cannot add an index to table %s (%v), so %s: add it as shown in docs/reference/stores",
				table, oneline.Error(err), index.without))
		}
	}
	return nil
}

func create(ctx context.Context, db *sql.DB, d Dialect, table string) error {
	if d.Create != nil {
		return d.Create(ctx, db, table)
	}
	for _, statement := range d.DDL(table) {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// addIndex executes the statements unless the query finds the index.
func addIndex(ctx context.Context, db *sql.DB, exists string, statements []string) error {
	missing := func() bool { return errors.Is(db.QueryRowContext(ctx, exists).Scan(new(int)), sql.ErrNoRows) }
	if !missing() {
		return nil
	}
	if err := execAndDiscard(ctx, db, statements); err != nil && missing() { // another client may have added it
		return err
	}
	return nil
}

// execAndDiscard executes statements on one connection. If there are several, it discards the connection afterward,
// because they can change session settings or leave a transaction open.
func execAndDiscard(ctx context.Context, db *sql.DB, statements []string) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails if the connection was discarded
	if len(statements) > 1 {
		defer discard(conn)
	}
	for _, statement := range statements {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// Prepare checks that the lock table exists and, unless Options.Existing is set, calls [Migrate] if it does not.
// The Dial functions use it because it needs no CREATE privilege for an existing table and tolerates concurrent
// creation. It returns the errors of package recipes.
func Prepare(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	s, err := NewStore(db, d, o, false)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout(o))
	defer cancel()
	checkTable := func() error {
		_, err := s.List(ctx, driver.Scope{})
		return err
	}
	err = checkTable()
	if errors.Is(err, recipes.ErrInvalid) && (o == nil || !o.Existing) { // the table is missing
		if err = Migrate(ctx, db, d, o); err != nil && checkTable() == nil {
			return nil // another client created it
		}
		if err = s.mapError(err); errors.Is(err, driver.ErrDenied) {
			err = reach.Denied(errors.Join(err, ErrCreateDenied), fmt.Sprintf("cannot create the lock table %s: %v: as a user with the CREATE privilege, "+
				"call %s.MigrateLeases or run the DDL shown in docs/reference/stores", s.table, err, d.Engine))
		}
	}
	return Fault(err)
}
