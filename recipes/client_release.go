package recipes

import (
	"context"
	"errors"
	"time"
)

// An entry that disappears with its session looks like a lost hold to observers, and raises an alert. Before Close ends
// the session, it therefore removes the entries that callers have already released or abandoned.

// closeReserveDivisor determines the share of CloseTimeout that remains for ending the session if those removals are stuck.
const closeReserveDivisor = 5

// finishReleases blocks until the entries that no caller uses anymore are gone, or only the reserve is left. It records how
// long it has waited without progress, so that Close waits for an unreachable backend for CloseTimeout in total.
func (slot *sessionSlot) finishReleases(ctx context.Context) {
	c, s := slot.client, slot.live()
	if s == nil {
		return
	}
	for _, qe := range s.retainedEntries() {
		qe.lock.local.releaseIfRetained(qe)
	}
	limit := c.opts.CloseTimeout - c.opts.CloseTimeout/closeReserveDivisor
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	progress := time.Now()
	for _, gone := range s.markReleased() {
		select {
		case <-gone:
			progress = time.Now()
		case <-ctx.Done():
			s.closeStalled.Store(int64(min(time.Since(progress), limit)))
			return
		}
	}
}

// closeTimeout returns how long one attempt to end the session may take.
func (s *session) closeTimeout() time.Duration {
	return s.client.opts.CloseTimeout - time.Duration(s.closeStalled.Load())
}

// retainedEntries returns the entries that are between two holds.
func (s *session) retainedEntries() (retained []*queueEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range s.entries {
		for _, qe := range queue {
			if qe.hold == nil && qe.holdCount > 0 {
				retained = append(retained, qe)
			}
		}
	}
	return retained
}

// markReleased is like pendingRemovals for all queues. It includes released holds whose removal has not started yet.
func (s *session) markReleased() (removals []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range s.entries {
		for _, qe := range queue {
			if qe.removed == nil && qe.hold != nil && errors.Is(context.Cause(qe.hold.ctx), errReleased) {
				qe.removed = make(chan struct{})
			}
			if qe.removed != nil {
				removals = append(removals, qe.removed)
			}
		}
	}
	return removals
}

// awaitMinHold sleeps for the remainder of a hold's MinHold, unless the entry is broken, the session ends or the client is closing.
func (qe *queueEntry) awaitMinHold(left time.Duration) {
	if left <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(qe.session.ctx, left)
	defer cancel()
	qe.setWake(cancel)
	select {
	case <-ctx.Done():
	case <-qe.session.client.closing:
	}
}
