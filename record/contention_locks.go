package record

import (
	"cmp"
	"context"
	"database/sql"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

// A lockFilter selects the objects of a ContentionQuery by everything except Name and Prefix.
type lockFilter struct {
	backends map[int64][]string // the names of the selected backends, by ID
	match    func(backend, name string) bool
	results  counter // by object ID: included, excluded, or 0 if not evaluated yet
}

const included, excluded = 1, -1

func (r *Record) newLockFilter(ctx context.Context, q *ContentionQuery) (*lockFilter, error) {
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
	names := map[int64][]string{} // by canonical ID, in the order of q.Backends
	for _, name := range q.Backends {
		for _, b := range all {
			if b.name == name {
				names[b.canonical] = append(names[b.canonical], name)
			}
		}
	}
	for _, b := range all {
		if len(q.Backends) == 0 && b.id == b.canonical {
			names[b.id] = []string{b.name}
		}
	}
	f := &lockFilter{backends: map[int64][]string{}, match: q.Match}
	for _, b := range all {
		f.backends[b.id] = names[b.canonical]
	}
	return f, err
}

// group reports whether objects with a backend and a kind can match.
func (f *lockFilter) group(g group) bool {
	return len(f.backends[g.backend]) > 0 && isContendable(recipes.Kind(g.kind))
}

// backendOf returns the first name of its backend under which an object matches.
func (f *lockFilter) backendOf(g group, name string) (string, bool) {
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
func (f *lockFilter) evaluate(object int64, g group, name []byte) bool {
	result := f.results.get(object)
	if result == 0 {
		result = excluded
		if _, ok := f.backendOf(g, string(name)); ok {
			result = included
		}
		f.results.add(object, result)
	}
	return result == included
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

// topLocks returns the locks with the longest total wait. One lock can have several object IDs, because of aliases and
// kinds. topLocks therefore takes twice as many candidates, and adds up all objects with their names.
func (r *Record) topLocks(ctx context.Context, t *contentionTally, f *lockFilter, limit int) (locks []ContendedLock, err error) {
	if limit = min(limit, len(t.waiting)); limit <= 0 {
		return nil, nil
	}
	var waited counter
	for _, o := range t.waiting {
		waited.add(o.object, o.waited)
	}
	var candidates []int64
	for _, entry := range waited.top(2 * limit) {
		candidates = append(candidates, entry.key)
	}
	err = r.snapshot(ctx, func(db reader) error {
		names := map[string]bool{}
		err := eachObject(ctx, db, "id {ids}", idList(candidates), func(_ int64, _ group, name []byte) { names[string(name)] = true })
		if err != nil {
			return err
		}
		for name := range names {
			found, err := t.locksNamed(ctx, db, f, name)
			if err != nil {
				return err
			}
			locks = append(locks, found...)
		}
		return nil
	})
	slices.SortFunc(locks, func(a, b ContendedLock) int {
		return cmp.Or(cmp.Compare(b.Waited, a.Waited), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Backend, b.Backend))
	})
	return locks[:min(len(locks), limit)], err
}

// locksNamed returns the locks with a name that had a wait, at most one for each backend.
func (t *contentionTally) locksNamed(ctx context.Context, db reader, f *lockFilter, name string) (locks []ContendedLock, err error) {
	var w where
	w.equals("name", name)
	err = eachObject(ctx, db, w.String(), w.args, func(id int64, g group, _ []byte) {
		var o objectWaits
		if index := t.indexes.get(id); index > 0 {
			o = t.waiting[index-1]
		}
		backend, ok := f.backendOf(g, name)
		if !ok || o.object == 0 && t.holds.get(id) == 0 {
			return
		}
		i := slices.IndexFunc(locks, func(l ContendedLock) bool { return l.Backend == backend })
		if i < 0 {
			i, locks = len(locks), append(locks, ContendedLock{Backend: backend, Kind: recipes.KindLock, Name: name})
		}
		l := &locks[i]
		if kind := recipes.Kind(g.kind); kind != recipes.KindLock {
			l.Kind = kind
		}
		l.Holds, l.Waits, l.GaveUp = l.Holds+t.holds.get(id), l.Waits+o.waits, l.GaveUp+o.gaveUp
		l.Waited, l.Previous = duration(sum(l.Waited.Microseconds(), o.waited)), duration(sum(l.Previous.Microseconds(), o.previous))
		l.Longest = max(l.Longest, duration(o.longest))
	})
	return slices.DeleteFunc(locks, func(l ContendedLock) bool { return l.Waits == 0 }), err
}
