package record

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A backend is identified by its name and its service ID, such as an etcd cluster ID. One name can have several
// backends, if its URL is redirected or two consoles use it for different services. Conversely, if two consoles use
// different names for one service, those names are aliases: the history is stored under the earliest (canonical) name,
// and queries find it under either one.

// backendAliases selects the IDs of the backends with a given name, and of all their aliases.
const backendAliases = `SELECT id FROM lockctl_backends WHERE COALESCE(same, id) IN (SELECT COALESCE(same, id) FROM lockctl_backends WHERE name = ?)`

// abandonedAfter is the age of a saved position at which its service counts as no longer followed.
const abandonedAfter = 20 * checkpointInterval

// backendID finds or creates a backend's row. It also returns the canonical row, under which holds are stored.
func (r *Record) backendID(ctx context.Context, tx *sql.Tx, name, service string) (id, canonical int64, err error) {
	const find = "SELECT id, COALESCE(same, id) FROM lockctl_backends WHERE name = $1 AND service = $2"
	err = tx.QueryRowContext(ctx, r.dialect.expand(find), blob(name), blob(service)).Scan(&id, &canonical)
	if !errors.Is(err, sql.ErrNoRows) {
		return id, canonical, err
	}
	const add = `INSERT INTO lockctl_backends (name, service, epoch, revision, at) VALUES ($1, $2, 0, 0, 0)
ON CONFLICT (name, service) DO UPDATE SET name = excluded.name RETURNING id, COALESCE(same, id)`
	err = tx.QueryRowContext(ctx, r.dialect.expand(add), blob(name), blob(service)).Scan(&id, &canonical)
	return id, canonical, err
}

// loadPosition returns a service's saved position and the keys of its open holds. The map is nil if the service was
// never recorded. A nil service selects the one that was most recently recorded under the name.
func (r *Record) loadPosition(ctx context.Context, name string, service *string) (from recipes.Position, open map[key]struct{}, err error) {
	var canonical, epoch, revision, at int64
	var found []byte
	condition, args := "name = $1", []any{blob(name)}
	if service != nil {
		condition, args = condition+" AND service = $2", append(args, blob(*service))
	}
	latest := "SELECT COALESCE(same, id), service, epoch, revision, at FROM lockctl_backends WHERE " + condition + " ORDER BY at DESC LIMIT 1"
	err = r.db.QueryRowContext(ctx, r.dialect.expand(latest), args...).Scan(&canonical, &found, &epoch, &revision, &at)
	if errors.Is(err, sql.ErrNoRows) {
		return from, nil, nil
	}
	if err != nil {
		return from, nil, err
	}
	from.Service, from.Epoch, from.Revision = string(found), uint64(epoch), uint64(revision)
	if at != 0 {
		from.At = timeOf(at)
	}
	const selectOpen = `SELECT h.since, h.id FROM lockctl_holds AS h JOIN lockctl_objects AS o ON o.id = h.object JOIN lockctl_backends AS b ON b.id = o.backend
WHERE {lasting} AND h.ended IS NULL AND COALESCE(b.same, b.id) = $1`
	rows, err := r.db.QueryContext(ctx, r.dialect.expand(selectOpen), canonical)
	if err != nil {
		return from, nil, err
	}
	defer rows.Close()
	open = map[key]struct{}{}
	for rows.Next() {
		var k key
		if err := rows.Scan(&k.time, &k.id); err != nil {
			return from, nil, err
		}
		open[k] = struct{}{}
	}
	return from, open, rows.Err()
}

// reconcile merges a backend with its aliases, and ends the open holds of abandoned services with the same name.
func (r *Record) reconcile(ctx context.Context, name string, b *batch, loadedAt time.Time) error {
	if err := r.mergeAliases(ctx, name, b, loadedAt); err != nil {
		return err
	}
	return r.endAbandoned(ctx, name, b.service)
}

// mergeAliases detects that the service already has another name, by looking up the backend under which a few of the
// batch's holds are stored.
func (r *Record) mergeAliases(ctx context.Context, name string, b *batch, loadedAt time.Time) error {
	const find = `SELECT COALESCE(b.same, b.id) FROM lockctl_holds AS h JOIN lockctl_objects AS o ON o.id = h.object
JOIN lockctl_backends AS b ON b.id = o.backend WHERE h.since = $1 AND h.id = $2`
	lookups := 0
	for k := range b.holds {
		// An older hold can exist in two services, if one was restored from a backup of the other.
		if k.time < micros(loadedAt) {
			continue
		}
		lookups++
		if lookups > 5 {
			break
		}
		err := r.updateAliases(ctx, func(tx *sql.Tx) error {
			var id int64
			if err := tx.QueryRowContext(ctx, r.dialect.expand(find), k.time, k.id).Scan(&id); err != nil {
				return err
			}
			_, own, err := r.backendID(ctx, tx, name, b.service)
			if err == nil && own > id {
				_, err = r.mergeBackends(ctx, tx, id, own)
			}
			return err
		})
		if err != nil && !errors.Is(err, sql.ErrNoRows) { // the hold may have been deleted
			return err
		}
	}
	return nil
}

// endAbandoned ends the open holds of other services with the same name that are no longer followed. It skips services
// without a saved position, because their writer may have just started.
func (r *Record) endAbandoned(ctx context.Context, name, service string) error {
	// The unary + makes the planner use the index of open holds instead of the index by object.
	const end = `UPDATE lockctl_holds SET ` + setUnobservedEnd + ` WHERE {lasting} AND ended IS NULL AND +object IN (SELECT id FROM lockctl_objects WHERE backend = $3)`
	const others = "SELECT id, at FROM lockctl_backends WHERE name = $1 AND service <> $2 AND same IS NULL AND at BETWEEN 1 AND $3"
	now := time.Now()
	rows, err := r.db.QueryContext(ctx, r.dialect.expand(others), blob(name), blob(service), micros(now.Add(-abandonedAfter)))
	if err != nil {
		return err
	}
	defer rows.Close()
	lastSeen := map[int64]int64{}
	for rows.Next() {
		var id, at int64
		if err := rows.Scan(&id, &at); err != nil {
			return err
		}
		lastSeen[id] = at
	}
	if err := rows.Err(); err != nil {
		return err
	}
	for id, at := range lastSeen {
		if _, err := r.db.ExecContext(ctx, r.dialect.expand(end), micros(now), at, id); err != nil {
			return err
		}
	}
	return nil
}
