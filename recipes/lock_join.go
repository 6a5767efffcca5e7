package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// If a store shares its locks with lease clients, reaching the front of the queue is not enough: the entry must also
// have joined the lock's lease. See driver.LeaseJoiner. An entry normally joins when it is created, so the functions in
// this file send requests only if a plain lease or a guarded transaction was in the way.

// awaitLease blocks until the entry has joined the lease. On error, it leaves the queue.
func (qe *queueEntry) awaitLease(ctx context.Context) error {
	if qe.hasLease() {
		return nil
	}
	guarded := retry.Backoff{Initial: 2 * time.Millisecond, Max: 250 * time.Millisecond}
	return qe.keepWaiting(ctx, func(ctx context.Context) (bool, error) {
		switch joined, err := qe.joinLease(ctx); {
		case joined || err != nil:
			return joined, err
		case qe.leaseHolder != nil:
			return false, qe.session.awaitEntry(ctx, *qe.leaseHolder)
		}
		return false, retry.Sleep(ctx, guarded.Next())
	})
}

// tryLease is like awaitLease, but returns a *HeldError instead of waiting.
func (qe *queueEntry) tryLease(ctx context.Context) error {
	if qe.hasLease() {
		return nil
	}
	joined, err := qe.joinLease(ctx)
	switch {
	case err != nil:
		return qe.leaveAfterReadError(ctx, err)
	case !joined:
		qe.leave()
		return qe.heldError(nil)
	}
	return nil
}

// hasLease reports whether the entry may be granted without joining the lease first.
func (qe *queueEntry) hasLease() bool {
	s := qe.session
	if s.queues.joiner == nil || qe.lock.queue.Space != driver.SpaceLock || qe.wasGranted() {
		return true
	}
	own, ok := s.queues.joiner.Joined(qe.snapshot())
	if ok {
		s.confirm(qe, own)
	}
	return ok
}

// joinLease tries once to join the lease. If the entry is excluded, it updates qe.leaseHolder.
func (qe *queueEntry) joinLease(ctx context.Context) (joined bool, err error) {
	s := qe.session
	qe.predecessor = nil // a semaphore keeps its last blocker
	own, err := s.queues.joiner.JoinLease(ctx, qe.snapshot())
	if errors.Is(err, driver.ErrTaken) {
		holder, err := s.client.bridge.plainHolder(ctx, qe.lock.queue)
		if err == nil {
			qe.leaseHolder = holder
		}
		return false, err
	}
	if err == nil {
		s.confirm(qe, own)
	}
	return err == nil, err
}

// noticeDelay returns how long the owner of an entry may take to see a notice.
func (s *session) noticeDelay() time.Duration {
	if s.queues.joiner == nil {
		return 0
	}
	return s.queues.joiner.NoticeDelay()
}

// predatesFailover reports whether a former primary may have issued larger fencing tokens than the entry's.
func (s *session) predatesFailover(own driver.Entry) bool {
	return s.queues != nil && s.queues.failover != nil && s.queues.failover.PredatesFailover(own)
}

// mustRejoin reports whether a waiter's entry at the front of the queue predates a failover.
func (a *acquisition) mustRejoin(qe *queueEntry) bool {
	return a.waits && !qe.wasGranted() && qe.session.predatesFailover(qe.snapshot())
}

// rejoin replaces an entry whose fencing token may be too small. It removes the entry last, so that waiters keep their order.
func (a *acquisition) rejoin(ctx context.Context, old *queueEntry) (*queueEntry, error) {
	defer old.removeAsync()
	if !a.turn.detach(old) {
		return nil, old.lossError()
	}
	value, send := a.newEntry()
	qe, err := a.lock.enterVia(ctx, value, send)
	if err == nil {
		err = qe.takeOverFrom(ctx, old)
	}
	if err != nil {
		a.turn.enterFailed(ctx, err)
		return nil, err
	}
	qe.joined = a.since
	a.turn.setEntry(qe)
	return qe, nil
}
