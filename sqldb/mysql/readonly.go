package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"strings"
	"sync/atomic"

	driversql "github.com/go-sql-driver/mysql"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A demotionCheck makes read_only apply to an administrator, whom the server exempts, and who would otherwise keep granting
// locks on a demoted primary. It costs only such a user a round trip. The test cannot be a part of the write, which a read-only
// replica would evaluate again under statement-based replication. It is safe for concurrent use.
type demotionCheck struct {
	exempt atomic.Pointer[bool] // nil until the user's grants have been read
}

// check returns the server's own kind of error if it is read-only.
func (d *demotionCheck) check(ctx context.Context, conn *sql.Conn) error {
	if d.exempt.Load() == nil {
		exempt, err := hasGlobalPrivilege(ctx, conn)
		if err != nil {
			return err
		}
		d.exempt.Store(&exempt)
	}
	if !*d.exempt.Load() {
		return nil
	}
	var value string // FOR UPDATE makes a proxy send the query to the primary
	err := conn.QueryRowContext(ctx, "SELECT @@global.read_only FOR UPDATE").Scan(&value)
	if err != nil || value == "0" || value == "OFF" {
		return err
	}
	return &driversql.MySQLError{Number: readOnlyOption, Message: "The server is running with the --read-only option"}
}

// hasGlobalPrivilege reports whether the user or an active role may have one of the privileges that override read_only. Their
// names depend on the server's version.
func hasGlobalPrivilege(ctx context.Context, conn *sql.Conn) (found bool, err error) {
	err = query(ctx, conn, "SHOW GRANTS", func(rows *sql.Rows) error {
		for rows.Next() {
			var grant string
			if err := rows.Scan(&grant); err != nil {
				return err
			}
			privileges, _, global := strings.Cut(grant, " ON *.* ")
			found = found || global && (strings.Contains(privileges, "ALL") || strings.Contains(privileges, "SUPER") || strings.Contains(privileges, "ADMIN"))
		}
		return rows.Err()
	})
	if errorNumber(err) != 0 { // as with skip-grant-tables, or behind a proxy
		return true, nil
	}
	return found, err
}

// grantingRoutines are the procedures that grant or extend a hold or a claim.
var grantingRoutines = []string{"open", "renew", "enter", "join", "take", "ack_and_take"}

// A leaseStore checks for a demotion before each write, and lists without that check.
type leaseStore struct {
	*sqldb.Store
	reader *sqldb.Store
}

// List implements driver.Leaser.
func (s leaseStore) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	return s.reader.List(ctx, scope)
}

func openLeases(db *sql.DB, opts *sqldb.Options, owned bool) (*recipes.LeaseClient, error) {
	o, d := cmp.Or(opts, &sqldb.Options{}), dialect()
	reader, err := sqldb.NewStore(db, d, o, false)
	if err != nil {
		return nil, err
	}
	d.Check = new(demotionCheck).check
	writer, err := sqldb.NewStore(db, d, o, owned)
	if err != nil {
		return nil, err
	}
	return recipes.NewLeaseClient(leaseStore{writer, reader}, &o.Lease)
}
