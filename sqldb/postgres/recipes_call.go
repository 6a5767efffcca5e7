package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// A caller calls the functions in the schema.
type caller struct {
	table      string
	statements sync.Map    // by routine
	strict     atomic.Bool // the default isolation level is not READ COMMITTED
	// If the user may not call set_config, only an explicit transaction can override the default of synchronous_commit.
	setConfigDenied, asynchronous atomic.Bool
}

// call implements routines.Caller.
func (c *caller) call(ctx context.Context, conn *sql.Conn, routine string, args []any, read func(*sql.Rows) error) error {
	statement := c.statement(routine, len(args))
	if until := routines.Until(ctx); until != 0 { // the server evaluates the subquery before it calls the function
		args = append(slices.Clip(args), until)
		statement += " AND (SELECT " + clockToken + " <= $" + strconv.Itoa(len(args)) + "::bigint)"
	}
	if !c.setConfigDenied.Load() {
		if err := c.run(ctx, conn, statement+" AND "+synchronous, args, read); !setConfigDenied(err) {
			return err
		}
		var off bool
		if err := conn.QueryRowContext(ctx, "SELECT current_setting('synchronous_commit') = 'off'").Scan(&off); err != nil {
			return err
		}
		c.asynchronous.Store(off)
		c.setConfigDenied.Store(true)
	}
	return c.run(ctx, conn, statement, args, read)
}

// run runs a query in its own transaction.
func (c *caller) run(ctx context.Context, conn *sql.Conn, statement string, args []any, read func(*sql.Rows) error) error {
	query := func(q sqldb.Tx) error {
		rows, err := q.QueryContext(ctx, statement, args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		return read(rows)
	}
	if !c.strict.Load() && !c.asynchronous.Load() {
		if err := query(conn); sqlState(err) != wrongIsolation {
			return err
		}
		c.strict.Store(true)
	}
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // fails after Commit
	// A client that pauses before it commits would block other clients.
	if _, err := tx.ExecContext(ctx, "SET LOCAL idle_in_transaction_session_timeout = '1s'"); err != nil {
		return err
	}
	if c.asynchronous.Load() {
		if _, err := tx.ExecContext(ctx, "SET LOCAL synchronous_commit = on"); err != nil {
			return err
		}
	}
	if err := query(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (c *caller) statement(routine string, parameters int) string {
	if statement, ok := c.statements.Load(routine); ok {
		return statement.(string)
	}
	placeholders := make([]string, parameters)
	for i := range placeholders {
		placeholders[i] = "$" + strconv.Itoa(i+1)
	}
	call := c.table + functionPrefix + routine + "(" + strings.Join(placeholders, ", ") + ")"
	statement := `SELECT tag, (e).space, (e).name, (e).revision, (e).id, (e).version, (e).token, (e).session, (e).lease, (e).value,
	(date_part('epoch', (e).created_at) * 1000000)::bigint, n, s FROM ` + call
	switch routine {
	case "take", "ack_and_take", "peek", "ack", "put", "tally", "page", "read_except", "repair":
		statement = "SELECT * FROM " + call
	case "swap_items":
		statement = swapItemsStatement(c.table)
	case "combine": // the only function that does not declare its columns
		statement += " AS (tag text, e " + c.table + "_entries, n bigint, s text)"
	}
	// A restore creates this index after it has loaded the rows. Until then, the tables can look empty. The check is not in
	// the functions, because the dump may have older ones.
	statement += " WHERE '" + c.table + "_by_session'::regclass IS NOT NULL"
	c.statements.Store(routine, statement)
	return statement
}

// classifyRecipes is like classify, for the errors of the functions.
func classifyRecipes(err error) error {
	switch code := sqlState(err); code {
	case "42883", "42P01": // no such function or table
		return missingRecipes(serverMessage(err), err)
	case "42P10": // a restore adds the keys after the rows
		return missingRecipes("a table has no primary key", err)
	case "53100": // disk full
		return fmt.Errorf("%w: %s", driver.ErrRefused, serverMessage(err))
	}
	return classify(err)
}

// missingRecipes returns an error that matches recipes.ErrNoStore. cause may be nil.
func missingRecipes(detail string, cause error) error {
	return &reach.Error{Kind: recipes.ErrInvalid, Cause: errors.Join(recipes.ErrNoStore, cause), Text: fmt.Sprintf(
		"%v: the tables and functions for recipes are missing (%s): %s", recipes.ErrInvalid, detail, sqldb.SchemaAdvice)}
}

// guardEntry implements Dialect.GuardEntry. Locking the entry keeps the queue's waiters out, and locking the lease keeps
// lease clients out, provided that its token is a key.
func guardEntry(table string) string {
	return fmt.Sprintf(`SELECT 1 FROM %[1]s_entries e JOIN %[1]s l ON l.id = e.lease
WHERE l.name = $1 AND e.session = $2 AND e.id = $3 AND EXISTS (%[2]s) FOR KEY SHARE OF e, l`, table, indexed(table))
}
