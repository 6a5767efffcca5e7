package mysql

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// A caller calls the procedures in the schema.
type caller struct {
	table    string
	checked  atomic.Bool // checkServer has succeeded
	demotion demotionCheck
	// outdatedAt is when the current procedures were last found missing, but the previous ones were not.
	outdatedAt atomic.Pointer[time.Time]
}

// upgradeCheckInterval is how often a caller that uses the previous procedures tries the current ones.
const upgradeCheckInterval = time.Minute

// call implements routines.Caller.
func (c *caller) call(ctx context.Context, conn *sql.Conn, routine string, args []any, read func(*sql.Rows) error) error {
	if !c.checked.Load() {
		if err := checkServer(ctx, conn); err != nil {
			return err
		}
		c.checked.Store(true)
	}
	if slices.Contains(grantingRoutines, routine) {
		if err := c.demotion.check(ctx, conn); err != nil {
			return err
		}
	}
	if until := routines.Until(ctx); until != 0 {
		args = expiringArgs(routine, args, until)
	}
	if at := c.outdatedAt.Load(); at != nil && time.Since(*at) < upgradeCheckInterval {
		return callProcedure(ctx, conn, c.table+previousPrefix+routine, args, read)
	}
	err := callProcedure(ctx, conn, c.table+procedurePrefix+routine, args, read)
	if neverStarted(err) {
		if again := callProcedure(ctx, conn, c.table+previousPrefix+routine, args, read); !neverStarted(again) {
			c.outdatedAt.Store(new(time.Now()))
			return again
		}
	}
	return err
}

// An expiringArg is an argument that the server replaces with void once its clock has passed until, in Unix microseconds.
type expiringArg struct {
	value, void any
	until       int64
}

// expiringArgs implements routines.Until: the call then expects a version that cannot exist, or has no items.
func expiringArgs(routine string, args []any, until int64) []any {
	args = slices.Clone(args)
	switch routine {
	case "swap":
		args[2] = expiringArg{args[2], 1, until} // revisions follow the clock
	case "put":
		args[0] = expiringArg{args[0], "[]", until}
	}
	return args
}

func callProcedure(ctx context.Context, conn *sql.Conn, procedure string, args []any, read func(*sql.Rows) error) error {
	statement, err := callStatement(procedure, args)
	if err != nil {
		return err
	}
	err = query(ctx, conn, statement, read)
	// KILL QUERY and some other errors bypass a procedure's handler, which leaves its transaction open.
	if errorNumber(err) != 0 && !neverStarted(err) {
		discard(conn)
	}
	return err
}

// neverStarted reports whether the server rejected a CALL. If the call was nested, the outer procedure's handler has run.
func neverStarted(err error) bool {
	return errorNumber(err) == noSuchProcedure || errorNumber(err) == deniedProcedure
}

func query(ctx context.Context, conn *sql.Conn, statement string, read func(*sql.Rows) error) error {
	rows, err := conn.QueryContext(ctx, statement)
	if err != nil {
		return err
	}
	defer rows.Close()
	return read(rows)
}

// callStatement returns a CALL with literal arguments. That takes one round trip on any pool, and hexadecimal strings
// mean the same in every character set and SQL mode.
func callStatement(procedure string, args []any) (string, error) {
	statement := []byte("CALL " + procedure + "(")
	for i, arg := range args {
		if i > 0 {
			statement = append(statement, ',')
		}
		statement = appendArg(statement, arg)
		if statement == nil {
			return "", fmt.Errorf("argument %d of %s has the unsupported type %T", i+1, procedure, arg)
		}
	}
	return string(append(statement, ')')), nil
}

// appendArg returns nil if the argument's type is not supported.
func appendArg(statement []byte, arg any) []byte {
	switch arg := arg.(type) {
	case nil:
		return append(statement, "NULL"...)
	case bool:
		return strconv.AppendBool(statement, arg)
	case int:
		return strconv.AppendInt(statement, int64(arg), 10)
	case int64:
		return strconv.AppendInt(statement, arg, 10)
	case string:
		return appendArg(statement, append([]byte{}, arg...))
	case []byte:
		if arg == nil {
			return appendArg(statement, nil)
		}
		return append(hex.AppendEncode(append(statement, "x'"...), arg), '\'')
	case expiringArg:
		statement = appendArg(fmt.Appendf(statement, "IF(%s <= %d,", clockToken, arg.until), arg.value)
		return append(appendArg(append(statement, ','), arg.void), ')')
	}
	return nil
}

// discard closes a connection instead of returning it to the pool.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // Raw only returns the same error
}

// checkServer returns an error if the server cannot run the procedures safely.
func checkServer(ctx context.Context, conn *sql.Conn) error {
	values, err := variables(ctx, conn, "SHOW VARIABLES WHERE variable_name IN ('log_bin', 'sql_log_bin', 'binlog_format', "+clusterVariables+")")
	switch {
	case err != nil:
		return err
	case multiPrimary(values):
		return unsupported("Galera and multi-primary Group Replication support only locks and elections, because their row locks " +
			"are local to one node: use a server with a single primary")
	case values["log_bin"] == "ON" && values["sql_log_bin"] == "ON" && values["binlog_format"] == "STATEMENT":
		return unsupported(statementLogAdvice)
	}
	return nil
}

const statementLogAdvice = "binlog_format=STATEMENT supports only locks and elections: set binlog_format to ROW or MIXED"

// unsupported returns the error for a server that supports only leases.
func unsupported(text string) error {
	return fmt.Errorf("%w: %s; %s", recipes.ErrInvalid, text, backendurl.LeasesAdvice)
}

// retryable reports whether a procedure was rolled back because of another transaction.
func retryable(err error) bool { return conflict(err) || errorNumber(err) == lockWaitTimeout }

// classifyRecipes is like classify, for the errors of the procedures.
func classifyRecipes(err error) error {
	switch errorNumber(err) {
	case noSuchProcedure, noSuchTable, noSuchIndex:
		return &reach.Error{Kind: recipes.ErrInvalid, Cause: errors.Join(recipes.ErrNoStore, err), Text: fmt.Sprintf(
			"%v: the tables and procedures for recipes are missing (%s): %s", recipes.ErrInvalid, serverMessage(err), sqldb.SchemaAdvice)}
	case deniedProcedure: // the server does not reveal whether the procedure exists
		return reach.Denied(errors.Join(recipes.ErrNoStore, err), fmt.Sprintf(
			"%s: grant EXECUTE on the database; if the procedures are missing, then %s", serverMessage(err), sqldb.SchemaAdvice))
	case unloggable:
		return unsupported(statementLogAdvice)
	case tableFull, packetTooLarge:
		return fmt.Errorf("%w: %s", driver.ErrRefused, serverMessage(err))
	}
	return classify(err)
}

// guardEntry implements Dialect.GuardEntry. Locking the member keeps the queue's waiters out, and locking the lease's index
// entry keeps lease clients out. LIMIT avoids a lock on the gap behind that index entry.
func guardEntry(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM %[1]s_members m STRAIGHT_JOIN %[1]s l FORCE INDEX (holder) ON l.name = m.name AND l.id = m.lease
WHERE m.name = ? AND m.session = ? AND m.id = ? LIMIT 1 LOCK IN SHARE MODE`, table)
}
