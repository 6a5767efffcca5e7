package sqldb

import (
	"context"
	"database/sql"
)

// A Dialect provides the SQL statements and error handling for one kind of database. Each subpackage defines one.
// The functions that take a table name return SQL for that table.
type Dialect struct {
	// Engine is the name of the store, such as "postgres".
	Engine string
	// DDL returns the statements that create the table if it does not exist.
	DDL func(table string) []string
	// Create, if not nil, is called instead of executing DDL.
	Create func(ctx context.Context, db *sql.DB, table string) error
	// Check, if not nil, is called with the connection before each request. An error fails the request.
	Check func(ctx context.Context, conn *sql.Conn) error
	// Verify, if not nil, is called with the connection after each request. An error makes the outcome unknown.
	Verify func(conn *sql.Conn) error
	// Acquire returns the query that acquires a lock. Its parameters are the name, ID, value and TTL in
	// microseconds. It selects the resulting row: ID, fencing token, value, acquisition time in Unix
	// microseconds, and microseconds until expiry. It selects no row if another owner holds the lock and that
	// row is not visible. No column may be NULL, whatever other programs have written.
	Acquire func(table string) string
	// Prepare, if not nil, returns a statement to execute before Acquire, for databases that need two
	// statements. It takes the parameters listed for Acquire, and Acquire then takes only the name.
	Prepare func(table string) string
	// Take, if not nil, returns a statement that acquires an existing free row, for databases that cannot do
	// all of Prepare in one statement. Its parameters are the value, ID, TTL in microseconds and name. Prepare
	// then only inserts a missing row, or extends the lease if the ID already holds it.
	Take func(table string) string
	// Held, if not nil, returns a query that selects a row if another owner holds the lock. Its parameters
	// are the name and ID. If it selects a row, Prepare is skipped. This keeps waiters from blocking writers
	// in databases that serialize all writes but never block reads.
	Held func(table string) string
	// Renew returns the statement that renews a lease. Its parameters are the TTL in microseconds, value,
	// name, ID and fencing token.
	//
	// Neither Renew nor an acquisition by the ID that holds the lease should move the expiry earlier.
	Renew func(table string) string
	// Rewind, if not nil, returns a statement that sets a lease's expiry to the given expression, which comes from FromNow.
	// Its parameters are the value, name, ID and fencing token that the lease must have. FromNow returns an expression
	// for the time after some microseconds. With both, a renewal corrects for a clock that was set back.
	Rewind  func(table, expiry string) string
	FromNow func(microseconds string) string
	// NeverShortens indicates that the statements follow the rule for Renew. See [driver.VariableTTL].
	NeverShortens bool
	// Release returns the statement that releases a lease. Its parameters are the name, ID, and fencing
	// token or 0.
	Release func(table string) string
	// Reassign returns the statement that changes a lease's ID. Its parameters are the new ID, and the name, ID and
	// fencing token that the lease must have.
	Reassign func(table string) string
	// Queried indicates that Renew, Release and Reassign report success by returning a row. Otherwise, success is
	// determined from the number of affected rows.
	Queried bool
	// Get and List return queries that select held locks: the name, followed by the columns of Acquire. The
	// parameter is an exact name for Get and a name prefix for List.
	Get, List func(table string) string
	// Guard returns a query that selects a row if the given lease holds the lock, and prevents a takeover
	// until the transaction ends. Its parameters are the name, ID and fencing token.
	Guard func(table string) string
	// GuardEntry is like Guard, for a hold of a *recipes.Client. The query selects a row if the hold's entry is a member
	// of the lock's lease, and also prevents the entry's removal. Its parameters are the name, session ID and entry ID.
	GuardEntry func(table string) string
	// Index returns the statements that create the index that lets renewals proceed during a guarded
	// transaction. Indexed returns a query that selects a row if the index exists. They are used to upgrade
	// tables that were created without the index. Both may be nil.
	Index   func(table string) []string
	Indexed func(table string) string
	// HeldIndex and HeldIndexed are like Index and Indexed, for the index that lets List skip released rows.
	HeldIndex   func(table string) []string
	HeldIndexed func(table string) string
	// Prunable returns a query that reads the next rows in name order, without locking them. Its parameters are a
	// duration in microseconds, the name to start after, and the number of rows. It selects the name and two
	// booleans. The first is true if both the row's expiry and its fencing token are more than that duration
	// behind the clock. The second is true if deleting the row may have to wait for a guarded transaction.
	//
	// Delete returns a statement that deletes the rows that still meet the first condition. Its parameters are the
	// duration and n names. If Prunable and Delete are nil, nothing is pruned.
	Prunable func(table string) string
	Delete   func(table string, n int) string
	// Trigger returns the statements that make the database replace the fencing token 1 in a new row with its time
	// in microseconds. It is required if Prunable is set.
	Trigger func(table string) []string
	// ManualTrigger indicates that the trigger stops all inserts once its creator loses a privilege. The store then
	// never adds it, and reports the statements for an administrator instead.
	ManualTrigger bool
	// SingleWriter indicates that the database executes one write at a time, and that blocked writers poll. The
	// store then queues its own writes, so that none of them starves.
	SingleWriter bool
	// ReadOnly reports whether an error means that the server is read-only, like a demoted primary. The store
	// then closes the connection, calls Demoted, and retries on another connection. Both may be nil.
	ReadOnly func(err error) bool
	Demoted  func()
	// Conflict, if not nil, reports whether an error means that the statement had no effect because of a
	// concurrent transaction and should be retried.
	Conflict func(err error) bool
	// Classify maps a permanent error to one that wraps [driver.ErrDenied] or [recipes.ErrInvalid]. For any other
	// error, it returns nil or an explanation that wraps the error.
	Classify func(err error) error
	// Blockers, if not empty, is added to the error of a write that times out. It names what commonly blocks
	// writes to the table, and the remedy.
	Blockers string
	// Prompt indicates that, with the database/sql driver that Dial uses, statements return as soon as their
	// context is done, regardless of network conditions.
	Prompt bool
}
