package history

import (
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// maxObserved limits the periods that an observer remembers. Older periods count as not observed.
const maxObserved = 1000

// A Coverage describes when this console received the events of a backend for the history. Outside those periods, the
// absence of a hold does not prove that a lock was free. The history database does not store coverage.
type Coverage struct {
	periods []Period // in order
	Exact   bool     // the store reports every hold, however short
}

// Includes reports whether the console observed the backend at the given time.
func (c Coverage) Includes(at time.Time) bool {
	return slices.ContainsFunc(c.periods, func(p Period) bool { return !at.Before(p.From) && !at.After(p.Until) })
}

// Gaps returns the parts of p that the console did not observe, including any part in the future.
func (c Coverage) Gaps(p Period) (gaps []Period) {
	for _, seen := range c.periods {
		if !seen.Until.After(p.From) || !seen.From.Before(p.Until) {
			continue
		}
		if seen.From.After(p.From) {
			gaps = append(gaps, Period{From: p.From, Until: seen.From})
		}
		p.From = seen.Until
	}
	if p.From.Before(p.Until) {
		gaps = append(gaps, Period{From: p.From, Until: p.Until})
	}
	return gaps
}

// An observer derives a Coverage from the event feed of a backend.
type observer struct {
	mu   sync.Mutex
	seen Coverage
	live bool      // the last period is still open, and its Until is when the backend last confirmed its position
	lost time.Time // when a live feed was interrupted; zero if it has resumed or restarted since
}

func (o *observer) handle(e *recipes.Event, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch e.Type {
	case recipes.EventSynced:
		o.open(now)
	case recipes.EventReached:
		o.seen.Exact = e.Position.Revision != 0
		if !o.lost.IsZero() && e.Position.At.After(o.lost) { // etcd resumes without another EventSynced
			o.open(now)
		}
		if n := len(o.seen.periods); o.live && e.Position.At.After(o.seen.periods[n-1].Until) {
			o.seen.periods[n-1].Until = e.Position.At
		}
	case recipes.EventLost:
		if o.live {
			o.live, o.lost = false, now
		}
	case recipes.EventBegun:
		o.live, o.lost = false, time.Time{}
	}
}

// open starts a period. The caller holds the mutex.
func (o *observer) open(now time.Time) {
	o.live, o.lost = true, time.Time{}
	o.seen.periods = append(o.seen.periods[max(0, len(o.seen.periods)+1-maxObserved):], Period{From: now, Until: now})
}

// stop closes the current period when the feed ends.
func (o *observer) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.live = false
}

// coverage returns what has been observed up to now.
func (o *observer) coverage(now time.Time) Coverage {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := Coverage{periods: slices.Clone(o.seen.periods), Exact: o.seen.Exact}
	if o.live {
		c.periods[len(c.periods)-1].Until = now
	}
	return c
}
