package record

import (
	"context"
	"database/sql"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

// A batch holds the changes for one transaction.
type batch struct {
	holds          map[key]recipes.HoldRecord
	acts           map[key]recipes.Act
	unobservedEnds map[key]recipes.Moment // ends that were inferred rather than observed
	bytes          int                    // approximate size of the holds' strings
	// position is the point up to which the feed is complete once this batch is written, or zero if unknown.
	position recipes.Position
	service  string
}

func newBatch() *batch {
	return &batch{holds: map[key]recipes.HoldRecord{}, acts: map[key]recipes.Act{}, unobservedEnds: map[key]recipes.Moment{}}
}

func (b *batch) len() int { return len(b.holds) + len(b.acts) + len(b.unobservedEnds) }

const countActsAt = `SELECT COUNT(*) FROM lockctl_acts WHERE at = $1`

const upsertActs = `INSERT INTO lockctl_acts (at, id, backend, action, kind, name, part, before, after, reason,
	program, host, pid, login, label) VALUES {rows} ON CONFLICT (at, id) DO NOTHING`

const (
	// setUnobservedEnd ends a hold at $1. Its gap starts at $2 or at the hold's last known event, whichever is later.
	setUnobservedEnd = `ended = $1 - since, ended_gap = {greatest}(1, $1 - {greatest}($2, since + COALESCE(granted, 0)))`
	endHold          = `UPDATE lockctl_holds SET ` + setUnobservedEnd + ` WHERE since = $3 AND id = $4 AND ended IS NULL`
)

// savePosition updates a backend's position, unless another writer is already further ahead.
const savePosition = `UPDATE lockctl_backends SET epoch = $1, revision = $2, at = $3 WHERE id = $4 AND NOT (epoch = $1 AND revision > $2)`

// write stores a batch. It is idempotent, because a row's key derives from data in the store and the more precise time
// wins. The position is saved in the same transaction as the rows. A writer can therefore be killed at any time, and
// several writers can run concurrently.
func (r *Record) write(ctx context.Context, backend string, b *batch) error {
	err := r.tryWrite(ctx, backend, b)
	if err != nil { // after a failover, the new server may lack the cached rows
		r.objects.reset()
		r.owners.reset()
	}
	return err
}

func (r *Record) tryWrite(ctx context.Context, backend string, b *batch) error {
	tx, err := r.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // no-op after Commit
	if err := checkVersion(ctx, tx); err != nil {
		return err
	}
	id, canonical, err := r.backendID(ctx, tx, backend, b.service)
	if err != nil {
		return err
	}
	objects := newDictionary(&r.objects, "lockctl_objects", "backend", "kind", "name")
	owners := r.ownerDictionary()
	if err := r.writeHolds(ctx, tx, canonical, b, objects, owners); err != nil {
		return err
	}
	if err := r.writeActs(ctx, tx, canonical, b); err != nil {
		return err
	}
	for _, k := range sortedKeys(b.unobservedEnds) {
		end := b.unobservedEnds[k]
		if _, err := tx.ExecContext(ctx, r.dialect.expand(endHold), micros(end.At), micros(end.After), k.time, k.id); err != nil {
			return err
		}
	}
	if p := b.position; p != (recipes.Position{}) {
		if _, err := tx.ExecContext(ctx, r.dialect.expand(savePosition), int64(p.Epoch), int64(p.Revision), micros(p.At), id); err != nil {
			return err
		}
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	objects.committed()
	owners.committed()
	return nil
}

// sortedKeys returns a map's keys in order. Writers lock rows in this order to avoid deadlocks.
func sortedKeys[V any](m map[key]V) []key {
	keys := make([]key, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, key.compare)
	return keys
}

func (r *Record) writeHolds(ctx context.Context, tx *sql.Tx, backend int64, b *batch, objects, owners *dictionary) error {
	keys := sortedKeys(b.holds)
	refs := make([]struct{ object, owner, breaker int64 }, len(keys))
	for i, k := range keys {
		h := b.holds[k]
		session, _ := encodeIdent(&h)
		refs[i].object = objects.object(backend, h.Kind, h.Name)
		refs[i].owner = owners.owner(session, h.Owner)
		if h.By != (recipes.Owner{}) {
			refs[i].breaker = owners.owner("", h.By)
		}
	}
	if err := objects.store(ctx, tx, r.dialect); err != nil {
		return err
	}
	if err := owners.store(ctx, tx, r.dialect); err != nil {
		return err
	}
	rows := make([][]any, len(keys))
	for i, k := range keys {
		h := b.holds[k]
		granted, grantedGap := encodeMoment(h.Granted, k.time)
		ended, endedGap := encodeMoment(h.Ended, k.time)
		var breaker any
		if h.By != (recipes.Owner{}) {
			breaker = owners.ids[refs[i].breaker]
		}
		_, ident := encodeIdent(&h)
		rows[i] = []any{
			k.time, k.id, int64(h.Token), objects.ids[refs[i].object], owners.ids[refs[i].owner], granted, ended,
			encodeMode(&h), encodeEnding(&h), ident, grantedGap, endedGap, encodePermits(&h), breaker, blobOrNull(h.Part), blobOrNull(h.Reason),
		}
	}
	return r.dialect.insert(ctx, tx, upsertHolds, rows, nil)
}

func (r *Record) writeActs(ctx context.Context, tx *sql.Tx, backend int64, b *batch) error {
	var rows [][]any
	for _, k := range sortedKeys(b.acts) {
		a := b.acts[k]
		if a.Do == recipes.ActGap { // the history has no gap if it already has the next entry
			var next int
			if err := tx.QueryRowContext(ctx, r.dialect.expand(countActsAt), k.time+1).Scan(&next); err != nil {
				return err
			}
			if next > 0 {
				continue
			}
		}
		rows = append(rows, []any{
			k.time, k.id, backend, blob(string(a.Do)), blob(string(a.Kind)), blob(a.Name), blob(a.Part), blob(a.Before), blob(a.After), blob(a.Reason),
			blob(a.By.Program), blob(a.By.Host), int64(a.By.PID), blob(a.By.User), blob(a.By.Label),
		})
	}
	return r.dialect.insert(ctx, tx, upsertActs, rows, nil)
}
