package recipes

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A commit costs the server far more than an entry does, so the concurrent callers of a session share commits. Only locks that
// appear to be uncontended take part: waiting for a batch would delay a handoff, and drivers have cheaper ways to join a long queue.

// A lockBatcher combines a session's concurrent requests to create and remove the entries of locks.
type lockBatcher struct {
	session *session
	drv     batch.Session
	// The Do methods of two combiners. Fields of a generic type would slow down the build of every importer; see registerRef.
	combineEnter func(ctx context.Context, e driver.Entry, alone func() batch.Entered) (batch.Entered, error)
	combineLeave func(ctx context.Context, e driver.Entry, alone func() error) (error, error)
}

// newLockBatcher returns nil if the session's driver has no batches.
func newLockBatcher(s *session) *lockBatcher {
	if s.queues.batcher == nil {
		return nil
	}
	b := &lockBatcher{session: s, drv: s.queues.batcher}
	b.combineEnter, b.combineLeave = newEntryCombiner(s.client, b.enterAll).Do, newEntryCombiner(s.client, b.leaveAll).Do
	return b
}

// newEntryCombiner returns a combiner that passes the entries of concurrent calls to send.
func newEntryCombiner[T any](c *Client, send func(entries []driver.Entry, report func(i int, outcome T))) *batch.Combiner[driver.Entry, T] {
	return &batch.Combiner[driver.Entry, T]{Max: batch.MaxEntries, Go: c.spawn, Send: func(calls []*batch.Call[driver.Entry, T]) {
		calls, entries := batch.Waiting(calls)
		send(entries, func(i int, outcome T) { calls[i].Finish(outcome) })
	}}
}

// accepts reports whether the requests for q may be part of a batch. b may be nil.
func (b *lockBatcher) accepts(q driver.Queue) bool {
	return b != nil && q.Space == driver.SpaceLock && b.drv.Batches(q)
}

// mayEnter reports whether a tracked entry may be created in a batch. It must be the session's only entry in its queue, because two
// entries with the same revision would have no order.
func (b *lockBatcher) mayEnter(qe *queueEntry) bool {
	return b.accepts(qe.lock.queue) && b.session.entriesIn(qe.lock.queue) == 1
}

// mayLeave reports whether an entry may be removed in a batch.
func (b *lockBatcher) mayLeave(own driver.Entry) bool { return own.Alone && b.accepts(own.Queue) }

// enter is driver.Line.Enter for an entry that mayEnter accepts.
func (b *lockBatcher) enter(q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	s := b.session
	// The wait can't be abandoned, because the outcome must be completed. The end of the session interrupts the request.
	entered, err := b.combineEnter(context.Background(), driver.Entry{Queue: q, Value: value}, func() batch.Entered {
		own, ahead, err := s.queues.Enter(s.ctx, q, value)
		return func(context.Context) (driver.Entry, *driver.Entry, error) { return own, ahead, err }
	})
	if err != nil {
		return driver.Entry{}, nil, err
	}
	own, ahead, err := entered(s.ctx)
	if errors.Is(err, batch.ErrDeclined) {
		return s.queues.Enter(s.ctx, q, value)
	}
	return own, ahead, err
}

// leave is driver.Line.Leave for an entry that mayLeave accepts.
func (b *lockBatcher) leave(ctx context.Context, own driver.Entry) error {
	alone := func() error { return b.session.drv.Leave(ctx, own) }
	result, err := b.combineLeave(ctx, own, alone)
	if errors.Is(result, batch.ErrDeclined) {
		return alone()
	}
	return cmp.Or(err, result)
}

// enterAll creates entries in as few commits as possible, and reports each outcome as soon as it is known.
func (b *lockBatcher) enterAll(entries []driver.Entry, report func(i int, entered batch.Entered)) {
	inBatches(entries, batch.Failed, report, func(entries []driver.Entry) ([]batch.Entered, error) {
		return b.drv.EnterBatch(b.session.ctx, entries)
	})
}

// leaveAll is like enterAll, but removes entries.
func (b *lockBatcher) leaveAll(own []driver.Entry, report func(i int, err error)) {
	inBatches(own, func(err error) error { return err }, report, func(own []driver.Entry) ([]error, error) {
		ctx, cancel := b.session.removalContext()
		defer cancel()
		return b.drv.LeaveBatch(ctx, own)
	})
}

// inBatches passes entries to send until each has an outcome. failed converts an error to an outcome. inBatches declines a single
// entry, and those after a failed batch, which would otherwise take turns to time out.
func inBatches[T any](entries []driver.Entry, failed func(error) T, report func(int, T), send func([]driver.Entry) ([]T, error)) {
	next := 0
	for err := error(nil); err == nil && len(entries)-next > 1; {
		members := entries[next:min(next+batch.MaxEntries, len(entries))]
		var outcomes []T
		if outcomes, err = send(members); err != nil {
			outcomes = slices.Repeat([]T{failed(err)}, len(members))
		}
		for _, outcome := range outcomes {
			report(next, outcome)
			next++
		}
	}
	for ; next < len(entries); next++ {
		report(next, failed(batch.ErrDeclined))
	}
}

// releaseTogether starts releasing holds in the background, in reverse order. Those of one session share commits.
func releaseTogether(holds []*Hold) {
	bySession := map[*session][]*Hold{}
	for _, h := range slices.Backward(holds) {
		if s := h.entry.session; h.startRelease(s.batcher.mayLeave(h.entry.snapshot())) {
			bySession[s] = append(bySession[s], h)
		}
	}
	for s, holds := range bySession {
		own := make([]driver.Entry, len(holds))
		for i, h := range holds {
			h.entry.markRemoving()
			own[i] = h.entry.snapshot()
		}
		if !s.client.spawn(func() { s.batcher.leaveAll(own, func(i int, err error) { holds[i].finishRemoval(err) }) }) {
			for _, h := range holds {
				h.finishRemoval(driver.ErrClosed)
			}
		}
	}
}
