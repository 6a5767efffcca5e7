package recipes

import (
	"cmp"
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A detached waiter parks and rejoins the queue only during a call, which can be seconds away. A freeze can therefore end, or the
// next one start, while some waiters have moved and others have not. Waiters first park in the order of their arrival, so that is their
// rank. A detached waiter that reaches the front parks again while any other outranks it.

// rank returns the revision with which a waiter first parked, or 0 if it never has.
func (e *queuedEntry) rank() uint64 {
	if e.isParked() && e.record.Ordered {
		return cmp.Or(e.record.Rank, e.Revision)
	}
	return e.record.Rank
}

// outranks reports whether e first parked before other did, or other never has. Either may be nil.
func (e *queuedEntry) outranks(other *queuedEntry) bool {
	return e != nil && e.rank() != 0 && (other == nil || other.rank() == 0 || e.rank() < other.rank())
}

// mirrorSettleTime is how long a mirror may lack the new entry of a waiter after it has seen the old one end.
const mirrorSettleTime = 2 * time.Second

// checkSeniority returns errOutdated if the mirror has missed a waiter that outranks the first one in the queue. It reads the queue
// last, because such a waiter can only be moving there.
func (w *detachedWait) checkSeniority(ctx context.Context, first *queuedEntry) error {
	spaces := []string{driver.SpaceWait}
	if w.mirror.mayLackAMove() {
		spaces = append(spaces, driver.SpaceLock)
	}
	for _, space := range spaces {
		entries, err := w.holds.client.reader.List(ctx, driver.Scope{Space: space, Name: w.lock.name})
		if err != nil {
			return err
		}
		if newWaitView(w.request.ID, nil, newQueuedEntries(entries)).senior.outranks(first) {
			return errOutdated
		}
	}
	return nil
}

// checkUncontended returns a *HeldError unless a call for a detached waiter may acquire the lock without waiting. It reads the parked
// waiters after the request has read the queue, because they leave the queue last.
func (s detachedHolds) checkUncontended(ctx context.Context, r *detachedRequest) error {
	held := &HeldError{Name: r.names[0]}
	if !r.seenFree {
		return held
	}
	switch records, err := s.list(ctx, driver.Scope{Space: driver.SpaceWait, Name: held.Name, First: true}); {
	case err != nil:
		return err
	case len(records) > 0:
		return held
	case r.isOverdue():
		return errOverdue
	}
	return nil
}
