package record

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

// topLocks returns the locks with the longest total wait. One lock can have several object IDs, because of aliases and
// kinds. topLocks therefore takes twice as many candidates, and adds up all objects with their names.
func (r *Record) topLocks(ctx context.Context, t *contentionTally, f *scanFilter, limit int) (locks []ContendedLock, err error) {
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
func (t *contentionTally) locksNamed(ctx context.Context, db reader, f *scanFilter, name string) (locks []ContendedLock, err error) {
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
