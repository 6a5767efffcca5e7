package record

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// maxNames is the maximum length of Stats.Names.
	maxNames = 10
	// statsPageSize is how many rows Stats reads at once.
	statsPageSize = 20_000
)

const intervalColumns = "h.since, h.id, h.object, h.ending, h.granted, h.granted_gap, h.ended, h.ended_gap"

// An interval holds the fields of a hold that Stats needs.
type interval struct {
	object         int64
	since          time.Time
	granted, ended recipes.Moment
	end            recipes.Ending
}

func scanInterval(rows *sql.Rows) (s interval, k key, err error) {
	var granted, grantedGap, ended, endedGap *int64
	var ending int
	err = rows.Scan(&k.time, &k.id, &s.object, &ending, &granted, &grantedGap, &ended, &endedGap)
	s.since, s.granted, s.ended = timeOf(k.time), decodeMoment(granted, grantedGap, k.time), decodeMoment(ended, endedGap, k.time)
	s.end = decodeEnding(ending, s.ended)
	return s, k, err
}

// Stats returns statistics for all matching holds, ignoring [Query.Limit]. It implements [Source].
func (r *Record) Stats(ctx context.Context, q Query) (Stats, error) {
	plans, err := r.planQuery(ctx, &q)
	if err != nil {
		return Stats{}, err
	}
	t := newTally()
	for _, p := range plans {
		for s, err := range readAll(ctx, r, newCursor(p, intervalColumns, "", -1, statsPageSize, scanInterval)) {
			if err != nil {
				return Stats{}, err
			}
			t.add(&s)
		}
	}
	names, err := r.topNames(ctx, t.objects)
	if err != nil {
		return Stats{}, readError(err)
	}
	return t.sum(names), nil
}

// Sum computes the same statistics as [Record.Stats] for holds that are already in memory.
func Sum(holds []Hold) Stats {
	t := newTally()
	objects := map[Name]int64{}
	for _, h := range holds {
		name := Name{Backend: h.Backend, Kind: h.Kind, Name: h.Name}
		object, ok := objects[name]
		if !ok {
			object = int64(len(objects))
			objects[name] = object
		}
		t.add(&interval{object, h.Since, h.Granted, h.Ended, h.End})
	}
	names := map[Name]int64{}
	for name, object := range objects {
		if n := t.objects[object]; n > 0 {
			names[name] = n
		}
	}
	return t.sum(names)
}

// A tally accumulates Stats.
type tally struct {
	stats       Stats
	waits, held histogram
	hours       map[time.Time]int64 // number of holds, by the start of the hour
	objects     map[int64]int64     // number of holds, by object ID
}

func newTally() *tally { return &tally{hours: map[time.Time]int64{}, objects: map[int64]int64{}} }

func (t *tally) add(s *interval) {
	if s.granted.IsZero() {
		if !s.ended.IsZero() && s.end != recipes.EndUnknown { // otherwise the waiter may have held briefly
			t.stats.GaveUp++
		}
		return
	}
	t.stats.Holds++
	t.objects[s.object]++
	switch s.end {
	case recipes.EndBroken:
		t.stats.Broken++
	case recipes.EndSession:
		t.stats.Expired++
	}
	start := s.granted.At.UTC().Truncate(time.Hour)
	if s.granted.Exact() || !s.granted.After.Before(start) { // otherwise the hour is unknown
		t.hours[start]++
	}
	if !s.granted.Exact() {
		return
	}
	if !s.since.IsZero() { // otherwise the start of the wait is unknown
		t.waits.add(s.granted.At.Sub(s.since).Microseconds())
	}
	if !s.ended.IsZero() && s.ended.Exact() {
		t.held.add(s.ended.At.Sub(s.granted.At).Microseconds())
	}
}

// sum returns the Stats. It keeps the maxNames entries of names that have the most holds.
func (t *tally) sum(names map[Name]int64) Stats {
	s := t.stats
	s.Waits, s.Held = t.waits.times(), t.held.times()
	for start, holds := range t.hours {
		s.Hours = append(s.Hours, Hour{Start: start, Holds: holds})
	}
	slices.SortFunc(s.Hours, func(a, b Hour) int { return a.Start.Compare(b.Start) })
	for name, holds := range names {
		name.Holds = holds
		s.Names = append(s.Names, name)
	}
	slices.SortFunc(s.Names, func(a, b Name) int {
		return cmp.Or(cmp.Compare(b.Holds, a.Holds), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Backend, b.Backend), cmp.Compare(a.Kind, b.Kind))
	})
	s.Names = s.Names[:min(len(s.Names), maxNames)]
	return s
}

// topNames resolves the IDs of the objects with the most holds, and returns their counts by name.
func (r *Record) topNames(ctx context.Context, holds map[int64]int64) (map[Name]int64, error) {
	objects := make([]int64, 0, len(holds))
	for object := range holds {
		objects = append(objects, object)
	}
	slices.SortFunc(objects, func(a, b int64) int { return cmp.Or(cmp.Compare(holds[b], holds[a]), cmp.Compare(a, b)) })
	const selectName = `SELECT b.name, o.kind, o.name FROM lockctl_objects AS o JOIN lockctl_backends AS n ON n.id = o.backend
JOIN lockctl_backends AS b ON b.id = COALESCE(n.same, n.id) WHERE o.id = $1`
	found := map[Name]int64{} // with aliases, one object can have several IDs
	for _, object := range objects[:min(len(objects), 2*maxNames)] {
		var backend, kind, name []byte
		err := r.db.QueryRowContext(ctx, r.dialect.expand(selectName), object).Scan(&backend, &kind, &name)
		if errors.Is(err, sql.ErrNoRows) {
			continue // deleted in the meantime
		}
		if err != nil {
			return nil, err
		}
		found[Name{Backend: string(backend), Kind: recipes.Kind(kind), Name: string(name)}] += holds[object]
	}
	return found, nil
}
