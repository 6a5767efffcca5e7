package record

import (
	"context"
	"database/sql"
	"fmt"
)

// findOthers selects the schema of the history that the search path resolves to, and the other schemas that contain
// one. Every login can read the catalog, even for schemas that it cannot use. A search path that the connection sets
// explicitly selects a history on purpose, so the statement then reports no others.
const findOthers = `SELECT
	COALESCE(max(quote_ident(n.nspname)) FILTER (WHERE c.oid = to_regclass('lockctl_record')), ''),
	COALESCE(string_agg(quote_ident(n.nspname), ', ' ORDER BY n.nspname) FILTER (WHERE c.oid IS DISTINCT FROM to_regclass('lockctl_record')), '')
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relname = 'lockctl_record' AND c.relkind = 'r' AND c.relpersistence <> 't'
	AND (SELECT source FROM pg_catalog.pg_settings WHERE name = 'search_path') NOT IN ('client', 'session')`

// describeOthers returns a warning if a PostgreSQL database has a history in a schema that this connection does not
// use, or "". By default each login searches its own schema first, so two logins can split one history without
// intending to.
func describeOthers(ctx context.Context, db *sql.DB, d Dialect) (string, error) {
	if d != PostgreSQL {
		return "", nil
	}
	var own, others string
	if err := db.QueryRowContext(ctx, findOthers).Scan(&own, &others); err != nil || others == "" {
		return "", err
	}
	const advice = "set search_path=SCHEMA in the URL to select one"
	if own == "" {
		return fmt.Sprintf("the database has a history outside this login's search path, in schema %s; %s", others, advice), nil
	}
	return fmt.Sprintf("using the history in schema %s, but the database has a separate history in schema %s; %s", own, others, advice), nil
}
