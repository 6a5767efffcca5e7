package record

import (
	"context"
	"database/sql"
	"slices"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/internal/text/oneline"
)

// The link of an owner is in an optional column of lockctl_owners. Earlier releases name the columns that they read and
// write, so they are unaffected by it, and the format version stays the same.

var countLinkColumns = map[Dialect]string{
	SQLite:     `SELECT count(*) FROM pragma_table_info('lockctl_owners') WHERE name = 'link'`,
	PostgreSQL: `SELECT count(*) FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass('lockctl_owners') AND attname = 'link'`,
}

// prepareLinks adds the column for links if o allows it, and reports whether the column exists.
func prepareLinks(ctx context.Context, db *sql.DB, d Dialect, o *Options) bool {
	exists := func() bool {
		var columns int
		return db.QueryRowContext(ctx, countLinkColumns[d]).Scan(&columns) == nil && columns > 0
	}
	if found := exists(); found || o.ReadOnly {
		return found
	}
	err := updateRollups(ctx, db, d, func(tx *sql.Tx) error { // for its short lock timeout
		add := d.expand("ALTER TABLE lockctl_owners ADD COLUMN link {bytes}")
		if _, err := tx.ExecContext(ctx, add); err != nil || d != PostgreSQL {
			return err
		}
		policy := publication.Policy{Refuse: publication.Always, Remedy: `run "` + add + `" on each subscriber and then here`}
		return policy.Check(ctx, tx, "lockctl_owners")
	})
	if err == nil || exists() { // another process may have added the column concurrently
		return true
	}
	if o.Log != nil {
		o.Log("the links of owners are not recorded, because the column lockctl_owners.link cannot be added: " + oneline.Error(err).Error())
	}
	return false
}

// ownerDictionary returns the dictionary of owners for one transaction.
func (r *Record) ownerDictionary() *dictionary {
	columns := []string{"session", "program", "host", "pid", "login", "label"}
	if r.links {
		columns = append(columns, "link")
	}
	dict := newDictionary(&r.owners, "lockctl_owners", columns...)
	dict.links = r.links
	return dict
}

// linkColumns returns the columns that follow holdColumns: the links of the owner and of the breaker.
func (r *Record) linkColumns() string {
	if r.links {
		return ", w.link, x.link"
	}
	return ", NULL, NULL"
}

// measuredOwners returns ownersTable with the columns that the database has.
func (r *Record) measuredOwners() table {
	t := ownersTable
	if r.links {
		t.texts = append(slices.Clip(t.texts), "link")
	}
	return t
}
