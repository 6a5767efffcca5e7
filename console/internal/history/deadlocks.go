package history

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// maxSeenAge is how far record.Deadlock.Seen can lag behind while a console records a deadlock.
const maxSeenAge = time.Minute

// A Deadlock is what a user may see of a past or active deadlock.
type Deadlock struct {
	Period                      // when it is known to have existed
	Waits  []recipes.NestedWait // the waits for the locks that the user may see, in the order of the cycle
	Size   int                  // the number of waits in the whole cycle
	Active bool
	// Ended is the time by which it had ended, or zero if that is unknown. If the end was observed, it equals Period.Until.
	Ended time.Time
}

// Involves reports whether an object is one of the deadlock's locks.
func (d Deadlock) Involves(o recipes.Object) bool {
	return o.Kind.Family() == recipes.KindLock && slices.ContainsFunc(d.Waits, func(w recipes.NestedWait) bool { return w.Name == o.Name })
}

// ReadDeadlocks returns the deadlocks of a period that include a visible lock, oldest first. c is the backend's coverage.
func (w *Writer) ReadDeadlocks(ctx context.Context, p Period, c Coverage, visible func(name string) bool, now time.Time) (all []Deadlock, err error) {
	db, ok := w.Database.(interface {
		Deadlocks(ctx context.Context, backend string, p record.Period) ([]record.Deadlock, error)
	})
	if !ok {
		return nil, nil
	}
	stored, err := db.Deadlocks(ctx, w.HistoryName, record.Period{From: p.From, Until: p.Until})
	for _, s := range stored {
		d := Deadlock{Period: Period{From: earlier(s.Since(), s.Seen), Until: s.Seen}, Size: len(s.Waits), Ended: s.Ended}
		// Without an end, a deadlock is active only if a console has been in a position to see one.
		recorded := len(c.Gaps(Period{From: s.Seen, Until: now})) == 0
		if s.Ended.IsZero() && now.Sub(s.Seen) < maxSeenAge && recorded {
			d.Active, d.Until = true, later(now, s.Seen)
		}
		for _, wait := range s.Waits {
			wait.Holds = ""
			if visible(wait.Name) { // the lock that the waiter holds can be hidden
				d.Waits = append(d.Waits, wait)
			}
		}
		if len(d.Waits) > 0 && d.Overlaps(p) {
			all = append(all, d)
		}
	}
	return all, err
}
