package history

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	// MaxTimelineHolds is the number of holds that a timeline draws.
	MaxTimelineHolds = 10_000

	maxTimelineActs = 200
	holdsPerPage    = 100
)

// An Object is one page of an object's history. Lists are sorted newest first.
type Object struct {
	Holds []recipes.HoldRecord
	Next  string // the cursor of the next page, or ""

	// The remaining fields are set only on the first page.
	Period   Period               // the requested period, or else the period of Holds; not set if there is neither
	Timeline []recipes.HoldRecord // the holds in Period; more than MaxTimelineHolds if they are truncated
	Acts     []recipes.Act        // the audit entries in Period
	Instant  *Instant             // the state at Period.At, if that is set
}

// ReadObject reads the page at the cursor for the object that q selects.
func ReadObject(ctx context.Context, s record.Source, q record.Query, p Period, from Cursor, now time.Time) (o Object, err error) {
	q.Since, q.Until = p.From, p.Until
	o.Holds, o.Next, err = ReadHolds(ctx, s, q, from, holdsPerPage, func(h record.Hold) recipes.HoldRecord { return h.HoldRecord })
	if err != nil || from.Read > 0 {
		return o, err
	}
	o.Period, o.Timeline = p, o.Holds
	if !p.IsSet() {
		o.Period = periodOf(o.Holds, now)
		q.Since, q.Until = o.Period.From, o.Period.Until
	} else if o.Next != "" {
		q.Limit, o.Timeline = MaxTimelineHolds+1, nil
		for h, err := range s.Holds(ctx, q) {
			if err != nil {
				return o, err
			}
			o.Timeline = append(o.Timeline, h.HoldRecord)
		}
	}
	q.Limit = maxTimelineActs
	for a, err := range s.Acts(ctx, q) {
		if err != nil {
			return o, err
		}
		o.Acts = append(o.Acts, a.Act)
	}
	if !o.Period.At.IsZero() {
		o.Instant, err = readInstant(ctx, s, q, o.Period.At)
	}
	return o, err
}

// periodOf returns a period that ends now and contains the holds.
func periodOf(holds []recipes.HoldRecord, now time.Time) Period {
	if len(holds) == 0 {
		return Period{}
	}
	first := now
	for _, h := range holds {
		if begun := statejson.Earliest(h); begun.Before(first) {
			first = begun
		}
	}
	length := max(now.Sub(first), time.Minute)
	return Period{From: now.Add(-length - length/50), Until: now}
}

// An Instant is what the history contains about an object at one point in time.
type Instant struct {
	At      time.Time
	Held    []recipes.HoldRecord // newest first
	Maybe   []recipes.HoldRecord // holds that started or ended at an unknown time around At
	Waiters int
	// Retained reports that a hold which ended earlier is still in the history. Retention deletes the holds that ended
	// first, so it has not deleted any hold that included At.
	Retained bool
}

// readInstant reads the holds that q's object had at the given time.
func readInstant(ctx context.Context, s record.Source, q record.Query, at time.Time) (*Instant, error) {
	in := &Instant{At: at}
	q.Since, q.Until, q.Limit = at, at, MaxTimelineHolds
	for h, err := range s.Holds(ctx, q) {
		if err != nil {
			return in, err
		}
		in.add(h.HoldRecord)
	}
	q.Since = time.Time{}
	for h, err := range s.Holds(ctx, q) {
		in.Retained = !h.Ended.IsZero() && !h.Ended.At.After(at)
		if err != nil || in.Retained {
			return in, err
		}
	}
	return in, nil
}

// InstantOf returns the state at a time, according to the given holds.
func InstantOf(at time.Time, holds []recipes.HoldRecord) *Instant {
	in := &Instant{At: at}
	for _, h := range holds {
		in.add(h)
	}
	return in
}

func (in *Instant) add(h recipes.HoldRecord) {
	unsure := func(m recipes.Moment) bool { return !m.Exact() && m.After.Before(in.At) && m.At.After(in.At) }
	switch {
	case statejson.Earliest(h).After(in.At), !h.Ended.IsZero() && !h.Ended.At.After(in.At):
	case record.Acquired(h) && (unsure(h.Granted) || unsure(h.Ended)):
		in.Maybe = append(in.Maybe, h)
	case !record.Acquired(h), h.Granted.At.After(in.At):
		in.Waiters++
	default:
		in.Held = append(in.Held, h)
	}
}
