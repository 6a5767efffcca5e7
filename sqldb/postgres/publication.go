package postgres

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/sqldb"
)

// dialPolicy returns the policy of the Dial functions, which create tables without being asked to.
func dialPolicy(o *sqldb.Options) publication.Policy {
	return publication.Policy{
		Refuse: publication.IfSubscribed,
		Remedy: `run the SQL that "lockctl schema" prints on each subscriber and then here, or keep locks in another database`,
		Warn:   o.Warn,
	}
}

// migratePolicy returns the policy of the Migrate functions.
func migratePolicy(o *Options) publication.Policy {
	return publication.Policy{Refuse: publication.Never, Warn: o.orDefaults().Warn}
}

// creatingDialect returns the dialect for a caller that may create the lock table.
func creatingDialect(policy publication.Policy) sqldb.Dialect {
	d := dialect()
	d.Create = func(ctx context.Context, db *sql.DB, table string) error { return create(ctx, db, table, policy) }
	return d
}
