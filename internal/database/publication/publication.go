// Package publication keeps schema changes from stopping PostgreSQL's logical replication, which does not copy DDL. A
// subscriber fails at the first row with a table or column that it lacks, and stops replicating the application's rows too.
package publication

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// A Refusal specifies when a [Policy] rejects a change to a published table.
type Refusal int

const (
	// Never is for a change that the user has requested.
	Never Refusal = iota
	// IfSubscribed is for a change that the client needs. It spares change data capture tools, which accept new tables.
	IfSubscribed
	// Always is for an optional change.
	Always
)

// A Policy decides whether a published table may be created or altered. The zero value allows it silently.
type Policy struct {
	Refuse Refusal
	Remedy string               // how to make a rejected change safely
	Warn   func(problem string) // if not nil, is called for a change that is allowed
}

// readers selects a publication of the table if the database has a slot that may read it, and whether the slot's client is
// a subscriber. By default, a subscription gives its name to both its slot and its connection. Every role can see those.
const readers = `SELECT pubname, EXISTS (SELECT FROM pg_stat_activity WHERE pid = active_pid AND application_name = slot_name)
FROM pg_publication_tables p, pg_replication_slots s, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.oid = to_regclass($1) AND p.schemaname = n.nspname AND p.tablename = c.relname
	AND s.database = current_database() AND s.plugin = 'pgoutput'
ORDER BY 2 DESC, 1 LIMIT 1`

// Check applies the policy to a table that tx has created or altered. It returns [recipes.ErrInvalid] if it rejects the change.
func (p Policy) Check(ctx context.Context, tx *sql.Tx, table string) error {
	var published bool // a hardened server hides the views, which matters only if there is a publication
	if err := tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM pg_publication)").Scan(&published); err != nil || !published {
		return err
	}
	var name string
	var subscribed bool
	switch err := tx.QueryRowContext(ctx, readers, table).Scan(&name, &subscribed); {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	problem := fmt.Sprintf("the publication %q includes %s, and a subscriber that lacks a new table or column stops replicating", name, table)
	if p.Refuse == Always || p.Refuse == IfSubscribed && subscribed {
		return fmt.Errorf("%w: %s: %s", recipes.ErrInvalid, problem, p.Remedy)
	}
	if p.Warn != nil {
		p.Warn(problem + ": create lockctl's tables on each subscriber too")
	}
	return nil
}
