package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Diagnose implements "lockctl doctor", and is not intended for other programs. It creates no file and changes none.
func Diagnose(ctx context.Context, rawURL string, r *checkup.Report) error {
	file, o, err := parseURL(rawURL, &sqldb.Options{Existing: true, Warn: r.Warn})
	if err != nil {
		return err
	}
	table, err := o.TableName()
	if err != nil {
		return err
	}
	r.Start("sqlite", o.Lease.TTL)
	if file == sqlitefile.Memory {
		r.Add(checkup.LockTable, checkup.Critical, "name a file, as in sqlite:locks.db",
			"an in-memory database is private to one client, so its locks exclude no other process")
		return nil
	}
	if _, err := os.Stat(filepath.Dir(file)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the directory %s does not exist", recipes.ErrUnavailable, filepath.Dir(file))
	}
	err = readTable(ctx, file, table, o)
	if errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrNoStore) {
		return fmt.Errorf("sqlite file %s: %w", file, err)
	}
	const grant = "grant read and write permission on the file and its directory"
	if r.CheckTable(table+" in "+file, err, grant) == checkup.TableUnusable {
		return nil
	}
	if err == nil {
		checkRecipes(ctx, r, file, table, o)
	}
	if err := sqlitefile.CheckWritable(file); err != nil {
		r.Add(checkup.Permissions, checkup.Critical, grant, "%v", err)
	} else {
		r.OK(checkup.Permissions, "the user can read and write the file")
	}
	return nil
}

// keyQuery selects whether a unique index covers exactly the name. Its parameters are the table and its schema.
const keyQuery = `SELECT EXISTS (SELECT 1 FROM pragma_index_list(?1, ?2) l
	WHERE l."unique" AND NOT l.partial AND (SELECT group_concat(lower(name)) FROM pragma_index_info(l.name, ?2)) = 'name')`

// readTable returns an error unless the lock table is usable.
func readTable(ctx context.Context, file, table string, o *sqldb.Options) error {
	source, err := newFileSource(file, leaseProfile(), o)
	if err != nil {
		return err
	}
	r := newReader(source, o)
	defer func() { _ = r.Close() }() // nothing was written
	schema, name := splitTable(table)
	var keyed bool
	err = r.view(ctx, func(s *sqldb.Store) error {
		if _, err := s.List(ctx, driver.Scope{}); err != nil {
			return err
		}
		return s.Do(ctx, func(conn *sql.Conn) error {
			return conn.QueryRowContext(ctx, keyQuery, name, cmp.Or(strings.TrimSuffix(schema, "."), "main")).Scan(&keyed)
		})
	})
	return checkup.CheckKey(keyed, sqldb.Fault(err))
}

func checkRecipes(ctx context.Context, report *checkup.Report, file, table string, o *sqldb.Options) {
	source, err := newFileSource(file, leaseProfile(), o)
	if err != nil {
		report.Unknown(checkup.ChangeLog, err, "")
		return
	}
	r := newReader(source, o)
	defer func() { _ = r.Close() }() // nothing was written
	routines.ReportSchema(report.Scope, r.view(ctx, func(s *sqldb.Store) error { return findTables(ctx, s) }), false)
	log := checkup.Log{
		Table: table + "_changes", Order: "position", Micros: "logged_at",
		Remedy: "make sure that the disk has free space, and that no trigger blocks DELETE on the table",
	}
	report.CheckLog(log, func(query string, result *int64) error {
		return sqldb.Fault(r.view(ctx, func(s *sqldb.Store) error {
			return s.Do(ctx, func(conn *sql.Conn) error { return conn.QueryRowContext(ctx, query).Scan(result) })
		}))
	})
}
