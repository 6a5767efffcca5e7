package recipes

import (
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
	enters  batch.Combiner[driver.Entry, batch.Entered]
	leaves  batch.Combiner[driver.Entry, error]
}

// newLockBatcher returns nil if the session's driver has no batches.
func newLockBatcher(s *session) *lockBatcher {
	if s.queues.batcher == nil {
		return nil
	}
	b := &lockBatcher{session: s, drv: s.queues.batcher}
	b.enters.Max, b.enters.Go, b.enters.Send = batch.MaxEntries, s.client.spawn, b.sendEnters
	b.leaves.Max, b.leaves.Go, b.leaves.Send = batch.MaxEntries, s.client.spawn, b.sendLeaves
	return b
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
	entered, err := b.enters.Do(context.Background(), driver.Entry{Queue: q, Value: value}, func() batch.Entered {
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
	result, err := b.leaves.Do(ctx, own, func() error { return b.session.drv.Leave(ctx, own) })
	if err != nil {
		return err
	}
	return result
}

func (b *lockBatcher) sendEnters(calls []*batch.Call[driver.Entry, batch.Entered]) {
	calls, entries := batch.Waiting(calls)
	b.enterAll(entries, func(i int, entered batch.Entered) { calls[i].Finish(entered) })
}

func (b *lockBatcher) sendLeaves(calls []*batch.Call[driver.Entry, error]) {
	calls, own := batch.Waiting(calls)
	b.leaveAll(own, func(i int, err error) {
		if errors.Is(err, batch.ErrDeclined) {
			calls[i].Decline()
		} else {
			calls[i].Finish(err)
		}
	})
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
