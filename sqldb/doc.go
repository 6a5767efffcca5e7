// Package sqldb provides distributed locks and the other recipes on PostgreSQL, MySQL, MariaDB and SQLite. It contains
// the code that its subpackages share. To create a client, use package postgres, mysql or sqlite:
//
//	db, err := sql.Open("pgx", url)
//	…
//	err = postgres.Migrate(ctx, db, nil) // once
//	client, err := postgres.Open(db, nil)
//	mutex, err := client.Mutex("jobs/daily", nil)
//
// Such a client runs every recipe, with the guarantees of package recipes as long as the database does not lose committed
// writes. It needs a few tables besides the lock table. MigrateLeases and OpenLeases need only the lock table, and provide a lease
// client, which has only mutexes and elections. The two kinds of client exclude each other. The rest of this overview
// describes lease clients, although both kinds have the same clock, fencing tokens and Guard functions.
//
// # Guarantees
//
//   - The guarantees of [recipes.LeaseMutex] apply as long as the database does not lose committed writes: a lock
//     has one holder at a time, the holder learns of a loss before another client acquires the lock, fencing
//     tokens increase, and only the holder can renew or release.
//   - Expiry uses the database's clock, in UTC. The clients' clocks and time zones don't matter.
//   - Holding or waiting for a lock does not occupy a pooled connection, and nothing depends on session state.
//     Each request is one or two standalone statements. Transaction-mode connection poolers therefore work, and
//     waiters don't exhaust the pool.
//   - Each subpackage has a Guard function to call in your own transaction. Guard fails if another client has
//     acquired the lock. If it succeeds, no other client can acquire the lock until the transaction ends.
//
// # Limitations
//
//   - A failover to a lagging replica can restore an old state, in which a held lock is free or has a previous
//     holder. Use synchronous replication, or use Guard, which checks the lock in the same database as the data.
//   - Waiters are not served in FIFO order, and freezes are ignored.
//   - SQLite works only for processes on one machine, and requires a file system with working file locks.
//
// # The lock table
//
// A lock's row is created on first use. It remains after a release, to preserve the last fencing token. The lock
// is free if "id" is empty or "expires_at" has passed. Listing skips released rows through an index, and
// [recipes.LeaseClient.Prune] deletes the rows of locks that are no longer used.
//
// A new fencing token is greater than the last one and at least the database's time in microseconds. Tokens
// therefore keep increasing after the table is truncated, dropped or restored, unless the clock is set back. A
// holder whose row was deleted finds out at its next renewal.
//
// # Costs
//
// Every request is one statement, except that acquiring takes two on MySQL and SQLite. On PostgreSQL, waiters are
// notified through LISTEN and NOTIFY if a listener connection is configured (see package postgres). Otherwise,
// they poll; see [recipes.LeaseOptions.Poll].
package sqldb
