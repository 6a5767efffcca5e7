package record

import (
	"context"
	"database/sql"
)

// Backends can share a name, such as a URL without its table, and differ in their identity. Each identity has a row in
// lockctl_backends, and the first one to claim a name becomes an alias of that name. A claim is another row, which has
// the name after claimPrefix, and the identity's row name as its service. No hold refers to it, so earlier releases
// ignore it.
const claimPrefix = "claim:"

// IdentityName returns the backend name that selects the history of an identity. See [Record.Claim].
func IdentityName(identity string) string { return "id:" + identity }

// Claim returns the name under which to record a backend whose own name other backends may share. identity distinguishes
// them. The first identity to claim a name keeps that name and its existing history. Every other identity gets its
// [IdentityName], and its history is never merged with that of another identity that has claimed the name.
//
// Claim is idempotent and safe for concurrent use by several processes. It is not for etcd, whose history is already
// separated by cluster ID.
func (r *Record) Claim(ctx context.Context, name, identity string) (string, error) {
	stored := IdentityName(identity)
	err := r.updateAliases(ctx, func(tx *sql.Tx) error {
		const claim = `INSERT INTO lockctl_backends (name, service, epoch, revision, at) VALUES ($1, $2, 0, 0, 0) ON CONFLICT DO NOTHING`
		if _, err := tx.ExecContext(ctx, r.dialect.expand(claim), blob(claimPrefix+name), blob(stored)); err != nil {
			return err
		}
		// The name's row must be the older one, because earlier releases merge it into any older row that has their holds.
		_, shared, err := r.backendID(ctx, tx, name, "")
		if err != nil {
			return err
		}
		_, own, err := r.backendID(ctx, tx, stored, "")
		if err != nil {
			return err
		}
		merged, err := r.mergeBackends(ctx, tx, shared, own)
		if merged {
			stored = name
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return stored, nil
}

// Lookup is the read-only counterpart of [Record.Claim]. It returns the [IdentityName] of the first identity that the
// database knows, or else name if that has an unclaimed history, or else "".
func (r *Record) Lookup(ctx context.Context, name string, identities ...string) (string, error) {
	known := map[string]bool{}
	err := r.queryRows(ctx, "SELECT name FROM lockctl_backends", nil, func(rows *sql.Rows) error {
		var found string
		err := rows.Scan(&found)
		known[found] = true
		return err
	})
	if err != nil {
		return "", err
	}
	for _, identity := range identities {
		if known[IdentityName(identity)] {
			return IdentityName(identity), nil
		}
	}
	if known[name] && !known[claimPrefix+name] {
		return name, nil
	}
	return "", nil
}

// aliasLock is the key of the advisory lock that serializes claims and merges on PostgreSQL.
const aliasLock = "7809644664398701377"

// updateAliases calls update in a transaction that excludes other claims and merges.
func (r *Record) updateAliases(ctx context.Context, update func(*sql.Tx) error) error {
	lock, options := "UPDATE lockctl_backends SET same = same WHERE false", sql.TxOptions{} // any write locks a SQLite file
	if r.dialect == PostgreSQL {
		// At a stricter level, the snapshot would predate the wait for the lock.
		lock, options.Isolation = "SELECT pg_advisory_xact_lock("+aliasLock+")", sql.LevelReadCommitted
	}
	tx, err := r.db.BeginTx(ctx, &options)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // no-op after Commit
	if _, err := tx.ExecContext(ctx, lock); err != nil {
		return err
	}
	if err := checkVersion(ctx, tx); err != nil {
		return err
	}
	if err := update(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// mergeBackends makes two canonical backends and their aliases share a history, unless they have claimed the same name. An
// earlier release records the holds of both under that name, which makes them appear to be aliases.
func (r *Record) mergeBackends(ctx context.Context, tx *sql.Tx, a, b int64) (merged bool, err error) {
	if a == b {
		return true, nil
	}
	const claimsOf = "SELECT c.name FROM lockctl_backends AS c JOIN lockctl_backends AS i ON i.name = c.service " +
		"WHERE length(c.service) > 0 AND COALESCE(i.same, i.id) = "
	const conflicts = "SELECT count(*) FROM (" + claimsOf + "$1 INTERSECT " + claimsOf + "$2) AS shared"
	var count int
	if err := tx.QueryRowContext(ctx, r.dialect.expand(conflicts), a, b).Scan(&count); err != nil || count > 0 {
		return false, err
	}
	_, err = tx.ExecContext(ctx, r.dialect.expand("UPDATE lockctl_backends SET same = $1 WHERE COALESCE(same, id) = $2"), min(a, b), max(a, b))
	return err == nil, err
}
