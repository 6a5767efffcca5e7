// Package mysql runs every recipe on MySQL or MariaDB. It has two kinds of client, whose locks exclude each other:
//
//   - [Dial] and [Open] return a client that runs every recipe, with FIFO locks and visible waiters. Each
//     request is one call of a stored procedure, so a paused client holds no database lock. The writes to one set of
//     tables commit one at a time. The user needs SELECT, INSERT, UPDATE and DELETE on the tables, and EXECUTE.
//     [Migrate] also needs CREATE and CREATE ROUTINE.
//   - [DialLeases] and [OpenLeases] return a client for locks and leader election on a single table; see package [sqldb] for the
//     guarantees. It also works on clusters with several writable nodes. The user needs SELECT, INSERT and UPDATE on the
//     table, CREATE for [MigrateLeases], and DELETE for pruning.
//
// Waiters and watches poll. [Guard] works with both kinds of client. The tables use InnoDB, and the session's isolation
// level, SQL mode and time zone do not matter.
package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// MigrateLeases creates the lock table if it does not exist, and tries to add the indexes that older tables lack.
func MigrateLeases(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	return sqldb.Migrate(ctx, db, dialect(), opts)
}

// DDL returns the CREATE TABLE statement that [MigrateLeases] executes for the given table name.
func DDL(table string) string { return ddl(table)[0] }

// OpenLeases is like [Open], but returns a lease client; see [DialLeases] and [MigrateLeases].
func OpenLeases(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	return openLeases(db, opts, false)
}

// DialLeases is like [Dial], but returns a lease client, which has only mutexes and elections, does not serve waiters in FIFO
// order, and ignores freezes. The two kinds of client exclude each other. The URL may have leases=true.
// It needs only the lock table, which it creates, and also works on clusters with several writable nodes, such as Galera.
func DialLeases(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	return dialURL(ctx, rawURL, opts, openLeases, func(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
		return sqldb.Prepare(ctx, db, dialect(), o)
	})
}

// dialURL opens a pool for a URL, calls prepare, which sends the first requests, and returns a client that owns the pool.
func dialURL[C routines.Client](ctx context.Context, rawURL string, opts *sqldb.Options,
	open func(db *sql.DB, o *sqldb.Options, owned bool) (C, error), prepare func(context.Context, *sql.DB, *sqldb.Options) error,
) (none C, err error) {
	t, o, err := resolveURL(rawURL, opts)
	if err != nil {
		return none, err
	}
	db, err := t.open(t.config.Params)
	if err != nil {
		return none, err
	}
	sqldb.Bound(db)
	return routines.Dial(ctx, db, func() (C, error) { return open(db, o, true) }, func(ctx context.Context) error {
		return t.connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error { return prepare(ctx, db, o) })
	})
}

// resolveURL parses a URL, merges it with opts, and reports any warnings about the result.
func resolveURL(rawURL string, opts *sqldb.Options) (*target, *sqldb.Options, error) {
	source, o, err := sqldb.ReadURL(rawURL, opts, "mysql")
	if err != nil {
		return nil, nil, err
	}
	t, err := parseTarget(source)
	if err != nil {
		return nil, nil, err
	}
	return t, o, nil
}

// Guard verifies within tx that hold still holds its lock, and prevents other clients from acquiring the lock until
// tx ends. If the lock was released or has another holder, Guard returns a [*recipes.LostError], which matches
// [recipes.ErrLost]. The options must specify the same table as the client's.
//
// At REPEATABLE READ, InnoDB also locks gaps in the index, so tx can delay the locks whose names sort next to this one.
// Roll back promptly if Guard fails.
//
// In two cases, which apply only to clients from [DialLeases] and [OpenLeases], Guard also
// blocks the hold's own renewals, so call it immediately before Commit:
//
//   - The table lacks the "holder" index, which [MigrateLeases] adds.
//   - The cluster has several writable nodes (Galera or multi-primary Group Replication). In such a cluster, Commit
//     fails if another node has granted the lock to a different client.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	return GuardTx(ctx, tx, hold, opts)
}

// GuardTx is like [Guard], but accepts a transaction from a library built on database/sql, or an *sql.Conn on which
// a transaction was started with BEGIN. It returns [recipes.ErrInvalid] if tx cannot be a transaction, such as an
// *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	values, err := variables(ctx, tx, "SHOW GLOBAL VARIABLES WHERE variable_name IN ("+clusterVariables+")")
	switch {
	case err != nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	case multiPrimary(values):
		return guardMultiPrimary(ctx, tx, hold, opts)
	}
	d := dialect()
	err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	if errorNumber(err) == noSuchIndex {
		d.Guard = guardRow
		err = sqldb.GuardTx(ctx, tx, d, opts, hold)
	}
	return err
}

// guardMultiPrimary implements Guard for clusters in which row locks are local to one node.
func guardMultiPrimary(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	d := dialect()
	d.Guard = guardRow
	if err := sqldb.GuardTx(ctx, tx, d, opts, hold); err != nil {
		return err
	}
	table, err := opts.TableName()
	if err != nil {
		return err
	}
	if _, err = tx.ExecContext(ctx, touch(table), hold.Name()); err != nil {
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	}
	return nil
}

// clusterVariables lists the variables that multiPrimary needs.
const clusterVariables = `'wsrep_on', 'group_replication_group_name', 'group_replication_single_primary_mode'`

// multiPrimary reports whether other nodes may also accept writes.
func multiPrimary(values map[string]string) bool {
	group := values["group_replication_group_name"] != "" && values["group_replication_single_primary_mode"] == "OFF"
	return group || values["wsrep_on"] == "ON"
}

// variables returns the result of a SHOW VARIABLES statement, which omits the variables that the server does not have.
func variables(ctx context.Context, tx sqldb.Tx, statement string) (map[string]string, error) {
	rows, err := tx.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	values := map[string]string{}
	for rows.Next() {
		var name, value string
		if err := rows.Scan(&name, &value); err != nil {
			return nil, err
		}
		values[strings.ToLower(name)] = value
	}
	return values, rows.Err()
}
