package record

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/recipes"
)

// A scanFilter selects the holds of a scan by everything except their names and times.
type scanFilter struct {
	backends map[int64][]string // the names of the selected backends, by ID
	kinds    func(recipes.Kind) bool
	match    func(backend, name string) bool
	results  counter // by object ID: one of the constants below, or 0 if not evaluated yet

	objects, owners *counter // sets of IDs; nil selects all
}

const (
	excluded        = -1
	included        = 1
	includedStandby = 2 // see interval.standby
)

func (r *Record) newScanFilter(ctx context.Context, backends []string, match func(backend, name string) bool, kinds func(recipes.Kind) bool) (*scanFilter, error) {
	type backend struct {
		id, canonical int64
		name          string
	}
	var all []backend
	err := r.queryRows(ctx, "SELECT id, COALESCE(same, id), name FROM lockctl_backends", nil, func(rows *sql.Rows) error {
		var b backend
		err := rows.Scan(&b.id, &b.canonical, &b.name)
		all = append(all, b)
		return err
	})
	names := map[int64][]string{} // by canonical ID, in the order of backends
	for _, name := range backends {
		for _, b := range all {
			if b.name == name {
				names[b.canonical] = append(names[b.canonical], name)
			}
		}
	}
	for _, b := range all {
		if len(backends) == 0 && b.id == b.canonical {
			names[b.id] = []string{b.name}
		}
	}
	f := &scanFilter{backends: map[int64][]string{}, kinds: kinds, match: match}
	for _, b := range all {
		f.backends[b.id] = names[b.canonical]
	}
	return f, err
}

// group reports whether objects with a backend and a kind can match.
func (f *scanFilter) group(g group) bool {
	return len(f.backends[g.backend]) > 0 && f.kinds(recipes.Kind(g.kind))
}

// backendOf returns the first name of its backend under which an object matches.
func (f *scanFilter) backendOf(g group, name string) (string, bool) {
	if f.group(g) {
		for _, backend := range f.backends[g.backend] {
			if f.match == nil || f.match(backend, name) {
				return backend, true
			}
		}
	}
	return "", false
}

// evaluate reports whether an object matches, and caches the result.
func (f *scanFilter) evaluate(object int64, g group, name []byte) bool {
	result := f.results.get(object)
	if result == 0 {
		result = excluded
		if _, ok := f.backendOf(g, string(name)); ok {
			result = included
			if !isContendable(recipes.Kind(g.kind)) {
				result = includedStandby
			}
		}
		f.results.add(object, result)
	}
	return result != excluded
}

// eachObject calls yield for each row of lockctl_objects that matches a condition, in the order of their IDs.
func eachObject(ctx context.Context, db reader, condition string, args []any, yield func(id int64, g group, name []byte)) error {
	return db.each(ctx, "SELECT id, backend, kind, name FROM lockctl_objects WHERE "+condition+" ORDER BY id + 0", args, func(rows *sql.Rows) error {
		var id int64
		var g group
		var name []byte
		err := rows.Scan(&id, &g.backend, &g.kind, &name)
		if err == nil {
			yield(id, g, name)
		}
		return err
	})
}

// selects reports whether a set of IDs, which may be nil, selects an ID.
func selects(set *counter, id int64) bool { return set == nil || set.get(id) != 0 }

// matchHost compares the host of the owner w with an argument.
var matchHost = map[Dialect]string{
	SQLite:     "CAST(w.host AS TEXT) = CAST(? AS TEXT) COLLATE NOCASE",
	PostgreSQL: `lower(encode(w.host, 'escape') COLLATE "C") = lower(encode(?, 'escape') COLLATE "C")`,
}

// ownersOn returns the set of the owners on a host.
func (r *Record) ownersOn(ctx context.Context, host string) (*counter, error) {
	var owners counter
	return &owners, r.queryRows(ctx, "SELECT id FROM lockctl_owners AS w WHERE "+matchHost[r.dialect], []any{blob(host)}, func(rows *sql.Rows) error {
		var id int64
		err := rows.Scan(&id)
		owners.add(id, 1)
		return err
	})
}
