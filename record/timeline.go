package record

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// The limits of a [Timeline].
const (
	// MaxLanes is the maximum of TimelineQuery.Lanes.
	MaxLanes = 200
	// TimelineSteps is the number of equal steps into which a timeline divides its period.
	TimelineSteps = 120
)

// A TimelineQuery selects the objects and the period for [Record.Timeline].
type TimelineQuery struct {
	Period Period
	At     time.Time // an instant whose holders the lanes include; optional
	// Now is the time up to which a hold or wait counts if it has not ended. Defaults to the current time.
	Now time.Time
	// Lanes is the maximum length of Timeline.Lanes, from 1 to MaxLanes.
	Lanes int

	Prefix   string         // matches objects whose names start with this prefix
	Kinds    []recipes.Kind // KindLock matches all kinds of locks; empty matches all objects
	Host     string         // matches the holds and waits of processes on this host, ignoring ASCII case
	Backends []string       // matches these backends, which the results call by these names; empty matches all
	// Match, if not nil, reports whether to include an object. No part of the result depends on the other objects.
	Match func(backend, name string) bool
}

// A Timeline describes what happened to a set of objects during a period.
type Timeline struct {
	// Lanes lists the objects with failures and then the others, each by name. If the query allows too few lanes, it has
	// the objects with the most failures, and then those with the longest total waits and holds.
	Lanes []Lane
	// Omitted is the number of objects that have no lane. It can count an object twice if the object was recorded with
	// two kinds or under two backend names.
	Omitted int
	Total   Usage                // of all matching objects, including those without a lane
	Steps   [TimelineSteps]Usage // likewise, oldest first
}

// A Lane describes one object during the period of a [Timeline].
type Lane struct {
	Backend string
	Kind    recipes.Kind
	Name    string

	Total Usage
	Steps [TimelineSteps]Usage
	// Holds lists holds and waits, most recently requested first. If Summarized is set, the object has more than 60, and
	// the list has only the latest 10 failures and up to 5 holders at TimelineQuery.At.
	Holds      []recipes.HoldRecord
	Summarized bool
}

// Usage summarizes holds and waits during a period or a step. If a time is not known exactly, durations use the
// earliest possible time, and Failures and Unknown use the latest, at which the end was noticed.
type Usage struct {
	Holds    int64         // the number of holds granted; those from before the period count in its first step
	Failures int64         // the number of holds that ended in a failure; see IsFailure
	Unknown  int64         // the number of holds that ended in an unknown way, and can be missing from Failures
	Held     time.Duration // the time that all clients together spent holding
	Waited   time.Duration // as in Activity
}

// IsFailure reports whether a hold was broken, ended with its session, or ended as a failed job run or a dead letter.
// The end of a waiter's session is not a failure; see [Acquired].
func IsFailure(h recipes.HoldRecord) bool { return isFailure(h.End, Acquired(h)) }

func isFailure(end recipes.Ending, granted bool) bool {
	// On a lease store, a hold can be broken before its grant is observed.
	return end == recipes.EndBroken || granted && (end == recipes.EndSession || end == recipes.EndFailed || end == recipes.EndDead)
}

// Timeline returns the holds, leadership terms, job runs and claims of a period, by object. Like [Record.Contention], it
// omits the waits of standby processes and idle workers, and reads the rollups where they exist. It returns
// [recipes.ErrInvalid] if the period is empty or the number of lanes is out of range.
func (r *Record) Timeline(ctx context.Context, q TimelineQuery) (Timeline, error) {
	switch {
	case q.Lanes < 1 || q.Lanes > MaxLanes:
		return Timeline{}, &recipes.InvalidError{Field: "Lanes", Problem: "must be from 1 to 200"}
	case micros(q.Period.Until) <= micros(q.Period.From):
		return Timeline{}, &recipes.InvalidError{Field: "Period", Problem: "must end after its start"}
	}
	q.Now = cmp.Or(q.Now, time.Now())
	filter, err := r.newScanFilter(ctx, q.Backends, q.Match, func(kind recipes.Kind) bool {
		return len(q.Kinds) == 0 || slices.Contains(q.Kinds, kind) || slices.Contains(q.Kinds, kind.Family())
	})
	if err == nil && q.Host != "" {
		filter.owners, err = r.ownersOn(ctx, q.Host)
	}
	if err != nil {
		return Timeline{}, readError(err)
	}
	all, t := Query{Prefix: q.Prefix, Since: q.Period.From, Until: q.Period.Until}, newTimelineTally(&q, r.laneLimit)
	if err := r.scanHolds(ctx, &all, filter, t.add); err != nil {
		return Timeline{}, err
	}
	var result Timeline
	result.Total, result.Steps = t.finish().usage()
	lanes, err := r.chooseLanes(ctx, t, filter, q.Lanes)
	if err != nil {
		return Timeline{}, readError(err)
	}
	result.Omitted = t.objects - len(lanes)
	filter.objects = t.admit(lanes)
	if filter.objects != nil { // the first scan had no room for their steps
		if err := r.scanHolds(ctx, &all, filter, t.add); err != nil {
			return Timeline{}, err
		}
	}
	result.Lanes, err = r.fillLanes(ctx, t, filter, lanes)
	if err != nil {
		return Timeline{}, readError(err)
	}
	return result, nil
}

// chooseLanes returns the most notable objects' lanes, which are still empty, by object ID. Several IDs can share a lane,
// because of aliases and kinds.
func (r *Record) chooseLanes(ctx context.Context, t *timelineTally, f *scanFilter, limit int) (map[int64]*Lane, error) {
	lanes := map[int64]*Lane{}
	return lanes, r.snapshot(ctx, func(db reader) error {
		chosen := map[Name]*Lane{}
		nameOf := func(g group, name []byte) Name {
			backend, _ := f.backendOf(g, string(name))
			return Name{Backend: backend, Kind: recipes.Kind(g.kind).Family(), Name: string(name)}
		}
		err := eachObject(ctx, db, "id {ids}", idList(t.notable(limit)), func(_ int64, g group, name []byte) {
			n := nameOf(g, name)
			chosen[n] = &Lane{Backend: n.Backend, Kind: n.Kind, Name: n.Name}
		})
		for n, lane := range chosen {
			if err != nil {
				break
			}
			var w where
			w.equals("name", n.Name)
			err = eachObject(ctx, db, w.String(), w.args, func(id int64, g group, name []byte) {
				if t.held.get(id) > 0 && nameOf(g, name) == n {
					lanes[id] = lane
					if g.kind != string(recipes.KindLock) {
						lane.Kind = recipes.Kind(g.kind)
					}
				}
			})
		}
		return err
	})
}

// fillLanes adds the figures and the holds to the lanes, and sorts them.
func (r *Record) fillLanes(ctx context.Context, t *timelineTally, f *scanFilter, byObject map[int64]*Lane) (lanes []Lane, err error) {
	objects := map[*Lane][]int64{}
	for id, lane := range byObject {
		objects[lane] = append(objects[lane], id)
	}
	err = r.snapshot(ctx, func(db reader) (err error) {
		for lane, ids := range objects {
			var merged laneTally
			for _, id := range ids {
				merged.merge(t.lanes[t.indexes.get(id)-1])
			}
			lane.Total, lane.Steps = merged.usage()
			lane.Summarized = merged.count > maxLaneHolds
			lane.Holds, err = r.readListed(ctx, db, t, f, ids, &merged)
			if err != nil {
				return err
			}
			lanes = append(lanes, *lane)
		}
		return nil
	})
	slices.SortFunc(lanes, func(a, b Lane) int {
		return cmp.Or(cmp.Compare(min(b.Total.Failures, 1), min(a.Total.Failures, 1)),
			cmp.Compare(a.Name, b.Name), cmp.Compare(a.Backend, b.Backend), cmp.Compare(a.Kind, b.Kind))
	})
	return lanes, err
}

// readListed reads the rows for Lane.Holds. Rollups identify a hold only by its start, which other holds can share, so
// it filters the rows again.
func (r *Record) readListed(ctx context.Context, db reader, t *timelineTally, f *scanFilter, objects []int64, l *laneTally) (holds []recipes.HoldRecord, err error) {
	summarized, starts := l.count > maxLaneHolds, l.starts
	if summarized {
		starts = slices.Concat(l.failures, l.holders)
	}
	if len(starts) == 0 {
		return nil, nil
	}
	var w where
	w.and("h.since {ids}", idList(starts)...)
	w.and("+h.object {ids}", idList(objects)...) // the unary + makes the planner use the primary key
	if f.owners != nil {
		w.and(matchHost[r.dialect], blob(t.host))
	}
	statement := "SELECT " + holdColumns + r.linkColumns() + " FROM " + byTime + holdTables + " WHERE " + w.String() + " ORDER BY h.since DESC, h.id DESC"
	var failures, holders int
	err = db.each(ctx, statement, w.args, func(rows *sql.Rows) error {
		h, _, err := scanHold(rows)
		s := newInterval(&h.HoldRecord, 0)
		s.standby = !isContendable(h.Kind)
		var e extent
		switch {
		case !t.measure(&s, &e):
			return err
		case e.failed && failures < maxLaneFailures:
			failures++
		case e.holder && holders < maxLaneHolders:
			holders++
		case summarized:
			return err
		}
		holds = append(holds, h.HoldRecord)
		return err
	})
	return holds, err
}
