package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// Logical replication does not copy DDL. If a publication includes a new table, a subscriber fails at that table's first row,
// and stops replicating the application's rows too.

// A publicationPolicy decides whether such a table may be created.
type publicationPolicy func(problem string) error

// refuseIfPublished is the policy of the Dial functions, which create tables without being asked to.
func refuseIfPublished(problem string) error {
	return fmt.Errorf(`%w: %s: run the SQL that "lockctl schema" prints on each subscriber and then here, or keep locks in another database`,
		recipes.ErrInvalid, problem)
}

// warnIfPublished returns the policy of the Migrate functions. warn may be nil.
func warnIfPublished(warn func(problem string)) publicationPolicy {
	return func(problem string) error {
		if warn != nil {
			warn(problem + ": migrate each subscriber too")
		}
		return nil
	}
}

// check applies the policy to a table that tx has created. A publication without a replication slot has no subscriber.
func (policy publicationPolicy) check(ctx context.Context, tx *sql.Tx, table string) error {
	const query = `SELECT pubname FROM pg_publication_tables p, pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE c.oid = to_regclass($1) AND p.schemaname = n.nspname AND p.tablename = c.relname
		AND EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND plugin = 'pgoutput') LIMIT 1`
	var published bool // a hardened server hides the views, which matters only if there is a publication
	if err := tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM pg_publication)").Scan(&published); err != nil || !published {
		return err
	}
	var publication string
	switch err := tx.QueryRowContext(ctx, query, table).Scan(&publication); {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return policy(fmt.Sprintf("the publication %q includes new tables such as %s, and a subscriber that lacks them stops replicating", publication, table))
}
