package record

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// maxNames is the maximum length of Stats.Names.
	maxNames = 10
	// statsPageSize is how many rows Stats reads at once.
	statsPageSize = 20_000
)

// Stats returns statistics for all matching holds, ignoring [Query.Limit]. It implements [Source].
//
// Stats reads the rollups that [Record.Follow] maintains, and only those holds that the rollups lack or that have changed
// since. The counts are the same with and without rollups.
func (r *Record) Stats(ctx context.Context, q Query) (Stats, error) {
	t, rest, err := r.tallyRollups(ctx, &q)
	if err != nil {
		return Stats{}, readError(err)
	}
	for _, s := range rest {
		if err := r.tallyHolds(ctx, &q, s, t); err != nil {
			return Stats{}, err
		}
	}
	stats := t.stats()
	stats.Names, err = r.topNames(ctx, &t.objects)
	if err != nil {
		return Stats{}, readError(err)
	}
	return stats, nil
}

// tallyHolds adds the matching holds that were requested within a span.
func (r *Record) tallyHolds(ctx context.Context, q *Query, s span, t *tally) error {
	plans, err := r.planQuery(ctx, q, s)
	if err != nil {
		return err
	}
	for _, p := range plans {
		for s, err := range readAll(ctx, r, newCursor(p, intervalColumns, "", -1, statsPageSize, scanInterval)) {
			if err != nil {
				return err
			}
			t.add(&s)
		}
	}
	return nil
}

// Sum computes the same statistics as [Record.Stats] for holds that are already in memory.
func Sum(holds []Hold) Stats {
	var t tally
	var names []Name
	objects := map[Name]int64{} // indexes into names
	for _, h := range holds {
		name := Name{Backend: h.Backend, Kind: h.Kind, Name: h.Name}
		object, ok := objects[name]
		if !ok {
			object = int64(len(names))
			objects[name], names = object, append(names, name)
		}
		s := newInterval(&h.HoldRecord, object)
		t.add(&s)
	}
	counts := map[Name]int64{}
	t.objects.each(func(object, holds int64) { counts[names[object]] = holds })
	stats := t.stats()
	stats.Names = rankNames(counts)
	return stats
}

// rankNames returns the maxNames names with the most holds.
func rankNames(counts map[Name]int64) (names []Name) {
	for name, holds := range counts {
		name.Holds = holds
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b Name) int {
		return cmp.Or(cmp.Compare(b.Holds, a.Holds), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Backend, b.Backend), cmp.Compare(a.Kind, b.Kind))
	})
	return names[:min(len(names), maxNames)]
}

// topNames resolves the IDs of the objects with the most holds.
func (r *Record) topNames(ctx context.Context, objects *counter) ([]Name, error) {
	const selectName = `SELECT b.name, o.kind, o.name FROM lockctl_objects AS o JOIN lockctl_backends AS n ON n.id = o.backend
JOIN lockctl_backends AS b ON b.id = COALESCE(n.same, n.id) WHERE o.id = $1`
	found := map[Name]int64{} // with aliases, one object can have several IDs
	for _, object := range objects.top(2 * maxNames) {
		var backend, kind, name []byte
		err := r.db.QueryRowContext(ctx, r.dialect.expand(selectName), object.key).Scan(&backend, &kind, &name)
		if errors.Is(err, sql.ErrNoRows) {
			continue // deleted in the meantime
		}
		if err != nil {
			return nil, err
		}
		found[Name{Backend: string(backend), Kind: recipes.Kind(kind), Name: string(name)}] += object.n
	}
	return rankNames(found), nil
}
