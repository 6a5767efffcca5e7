// Package coverage derives from a backend's event feed when the backend was observed, and when it was unreachable.
package coverage

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// maxPeriods limits the periods that an Observer remembers.
const maxPeriods = 2000

// A Period is a range of time during which the feed was complete or, if Outage is set, the backend was unreachable.
type Period struct {
	From, Until time.Time
	Outage      bool
}

// A Report is what an [Observer] knows at one time.
type Report struct {
	Periods []Period // in order
	// Live means that the last period is complete and still open. Its Until is when the backend last confirmed its position.
	Live  bool
	Exact bool // the store reports every hold, however short
}

// An Observer follows one feed. The zero value is ready to use, and safe for concurrent use.
type Observer struct {
	mu     sync.Mutex
	report Report
	down   bool      // the last period is an outage that has not ended
	lost   time.Time // when a live feed was interrupted; zero if it has resumed or restarted since
}

// Handle applies an event that arrived at now.
func (o *Observer) Handle(e *recipes.Event, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch e.Type {
	case recipes.EventSynced:
		o.resume(now)
	case recipes.EventReached:
		o.report.Exact = e.Position.Revision != 0
		if !o.lost.IsZero() && e.Position.At.After(o.lost) { // etcd resumes without another EventSynced
			o.resume(now)
		}
		if o.report.Live {
			o.extend(e.Position.At)
		}
	case recipes.EventLost:
		if o.report.Live {
			o.report.Live, o.lost = false, now
		}
		if errors.Is(e.Err, recipes.ErrNoStore) { // the backend has responded
			o.close(now)
		} else if !o.down {
			o.open(now, true)
		}
	case recipes.EventBegun:
		o.close(now)
		o.lost = time.Time{}
	}
}

// Stop closes the current period when the feed ends.
func (o *Observer) Stop(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.close(now)
}

// Report returns what has been observed. An outage that has not ended lasts until now.
func (o *Observer) Report(now time.Time) Report {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.report
	r.Periods = slices.Clone(r.Periods)
	if o.down {
		r.Periods[len(r.Periods)-1].Until = now
	}
	return r
}

// The remaining methods require the mutex.

func (o *Observer) resume(now time.Time) {
	o.open(now, false)
	o.lost = time.Time{}
}

func (o *Observer) open(now time.Time, outage bool) {
	o.close(now)
	kept := o.report.Periods[max(0, len(o.report.Periods)+1-maxPeriods):]
	o.report.Periods, o.report.Live, o.down = append(kept, Period{now, now, outage}), !outage, outage
}

func (o *Observer) extend(until time.Time) {
	if last := &o.report.Periods[len(o.report.Periods)-1]; until.After(last.Until) {
		last.Until = until
	}
}

func (o *Observer) close(now time.Time) {
	if o.down {
		o.extend(now)
	}
	o.report.Live, o.down = false, false
}
