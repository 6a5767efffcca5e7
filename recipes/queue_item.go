package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An Item is a queue item that this worker has claimed with [Queue.Take]. The claim lasts until Ack, Return,
// Fail or Release succeeds, or until it is lost. An Item is safe for concurrent use.
type Item[T any] struct {
	// Value is the value that was passed to Put.
	Value T

	queue *Queue[T]
	id    string
	hold  *Hold        // the claim
	entry driver.Entry // the item's register, after the attempt was counted
	rec   itemRecord

	replaced atomic.Bool // the settlement found that a Put had replaced the item

	mu      sync.Mutex
	settled bool        // Ack, Return or Release has succeeded
	pending *settlement // nil unless one of them is in progress
	shared  *sharedAck  // set before a settlement starts, which then owns the field; usually nil
}

// A settlement is an in-progress Ack, Return or Release. It continues if its caller stops waiting, because a leftover
// claim would block the item for every worker. err is set before done is closed.
type settlement struct {
	done       chan struct{}
	err        error
	unattended atomic.Bool // the last caller has stopped waiting, and expects the settlement to continue
}

// ID returns the item's ID, as returned by Put.
func (i *Item[T]) ID() string { return i.id }

// Attempt returns how many times the item has been delivered, including this delivery. The first attempt is
// 1.
func (i *Item[T]) Attempt() int { return i.rec.Attempts }

// Context returns a context that is canceled when the claim is lost, or when Ack, Return, Fail or Release
// succeeds. On a loss, it is canceled before the item can be delivered to another worker, and [context.Cause]
// returns a [*LostError]. The context inherits the values of the context passed to Take.
func (i *Item[T]) Context() context.Context { return i.hold.ctx }

// Deadline returns the time at which the claim will be lost unless a renewal succeeds.
func (i *Item[T]) Deadline() time.Time { return i.hold.Deadline() }

// Token returns the claim's fencing token, which is larger than that of every earlier attempt for this item.
// See [Hold.Token].
func (i *Item[T]) Token() uint64 { return i.hold.Token() }

// Ack marks the item as done and removes it from the queue.
//
// Once Ack, Return, Fail or Release has succeeded, further calls to any of them do nothing and return nil. If
// one of them is in progress, a concurrent call waits for its result.
//
// If the claim was lost, Ack returns [ErrLost] without affecting the next worker, and the item may be
// processed again. Ack also returns ErrLost if the claim was lost and the item is gone, but it is unknown
// which worker removed it. In that case another worker may have repeated the work.
// Ack cannot detect this if another program deleted the claim from the store and the request also got no reply.
//
// If ctx is done before the outcome is known, the error matches both [ErrUnavailable] and the context's
// error. The acknowledgement then continues in the background until the backend replies. [Client.Close] waits
// for it, and a failure is reported as described for [Trace].Warned.
//
// ctx may be the item's own context. Other errors are [ErrDenied], after which Ack can be retried, and [ErrClosed].
func (i *Item[T]) Ack(ctx context.Context) error {
	return i.settle(ctx, "acknowledge", func() *itemRecord { return nil })
}

// Return gives the item back to the queue, to be redelivered at its original position after delay. If no
// attempts remain, the item becomes a dead letter. To record why the attempt failed, use [Item.Fail] instead.
//
// Return returns [ErrInvalid] if delay is negative. Other errors are those of [Item.Ack].
func (i *Item[T]) Return(ctx context.Context, delay time.Duration) error {
	return i.requeue(ctx, delay, nil, false)
}

// requeue implements Return and Fail. failure is nil for Return. final forfeits the remaining attempts.
func (i *Item[T]) requeue(ctx context.Context, delay time.Duration, failure *Failure, final bool) error {
	if delay < 0 {
		return &InvalidError{Field: "delay", Problem: "must not be negative"}
	}
	return i.settle(ctx, "return", func() *itemRecord {
		rec := i.rec
		last := final || i.lastAttempt()
		switch {
		case failure != nil:
			f := failure.stored(rec.Attempts, i.queue.client.opts.Owner)
			rec.Failures = withFailure(rec.Failures, f)
			if last {
				rec.Dead = sanitize(fmt.Sprintf("%s%d: %s", failedPrefix, rec.Attempts, f.Error))
			}
		case last:
			rec.Dead = fmt.Sprintf("returned by the worker on attempt %d", rec.Attempts)
		}
		rec.Due = dueAfter(delay)
		return &rec
	})
}

// lastAttempt reports whether a failure makes the item a dead letter.
func (i *Item[T]) lastAttempt() bool { return i.rec.Attempts >= i.queue.opts.MaxAttempts }

// dueAfter returns the due time of an item that is given back.
func dueAfter(delay time.Duration) time.Time {
	if delay == 0 { // delivery must not depend on any clock
		return time.Time{}
	}
	return time.Now().UTC().Add(delay)
}

// Release gives the item back to the queue without counting the attempt. Use it when the worker has to stop,
// not when the item failed. In other respects it behaves like [Item.Return] with no delay.
func (i *Item[T]) Release(ctx context.Context) error { return i.postpone(ctx, 0) }

// postpone is like Release, with a delay.
func (i *Item[T]) postpone(ctx context.Context, delay time.Duration) error {
	return i.settle(ctx, "release", func() *itemRecord {
		rec := i.rec
		rec.Attempts--
		rec.Due = dueAfter(delay)
		return &rec
	})
}

// settling reports whether a settlement has succeeded or is in progress.
func (i *Item[T]) settling() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.settled || i.pending != nil
}

// settle replaces the item with the record that next returns, or deletes it if that is nil, and waits for the
// result. op names the operation in errors.
func (i *Item[T]) settle(ctx context.Context, op string, next func() *itemRecord) error {
	err := i.awaitSettlement(ctx, next)
	if err != nil {
		return fmt.Errorf("%s item %s of queue %q: %w", op, i.id, i.queue.name, err)
	}
	return nil
}

func (i *Item[T]) awaitSettlement(ctx context.Context, next func() *itemRecord) error {
	s, err := i.startSettlement(next)
	if s == nil {
		return err
	}
	s.unattended.Store(false)
	if s.await(ctx) {
		return s.err
	}
	switch cause := context.Cause(i.hold.ctx); {
	case errors.Is(cause, ErrLost):
		return cause
	case cause != nil && errors.Is(context.Cause(ctx), cause): // ctx derives from the item's, which s has just canceled
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), i.queue.client.opts.CloseTimeout)
		defer cancel()
		if s.await(bounded) {
			return s.err
		}
	}
	s.unattended.Store(true)
	if s.await(ctx) { // s may have finished without seeing the flag
		return s.err
	}
	return errdetail.Errorf(ErrUnavailable, "not confirmed yet, continuing in the background: %w", ctx.Err())
}

// await reports whether s finished before ctx was done.
func (s *settlement) await(ctx context.Context) bool {
	select {
	case <-s.done:
	case <-ctx.Done():
	}
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// startSettlement starts writing the item's outcome, or returns the settlement that is already in progress. It
// returns nil, nil if the item is already settled.
func (i *Item[T]) startSettlement(next func() *itemRecord) (*settlement, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.settled || i.pending != nil {
		return i.pending, nil
	}
	if err := i.lost(); err != nil {
		return nil, err
	}
	s, rec := &settlement{done: make(chan struct{})}, next()
	if rec != nil {
		rec.Returned = true
		rec.noteClaim(i.hold)
	}
	if !i.queue.client.spawnSettlement(func() { i.runSettlement(s, rec) }) {
		return nil, ErrClosed
	}
	i.pending = s
	return s, nil
}

func (i *Item[T]) runSettlement(s *settlement, rec *itemRecord) {
	s.err = i.write(rec)
	i.mu.Lock()
	i.settled, i.pending = s.err == nil, nil
	i.mu.Unlock()
	close(s.done)
	if s.err != nil && s.unattended.Load() && !errors.Is(s.err, ErrClosed) { // Close reports what it interrupts
		i.queue.client.warn(i.hold.ctx, slog.LevelWarn, "outcome of a work item is unconfirmed",
			fmt.Errorf("cannot store the outcome of item %s of queue %q, so the work may be repeated: %w", i.id, i.queue.name, s.err))
	}
}

// write stores the item's outcome and releases the claim. The write succeeds even after the session has ended, as
// long as no other worker has claimed the item.
//
// Only an acknowledgement removes the claim in the same transaction. A returned item could otherwise be redelivered
// before its context is canceled.
func (i *Item[T]) write(rec *itemRecord) error {
	c := i.queue.client
	inDoubt := false
	if rec == nil {
		var done bool
		if done, inDoubt = i.complete(); done {
			i.hold.endRemoved()
			return nil
		}
	}
	err := c.swapItemWithRetry(c.ctx, i.entry, rec, inDoubt)
	if t := i.hold.traced.Load(); t != nil {
		t.returned.Store(rec != nil)
	}
	switch {
	case errors.Is(err, errItemGone):
		// If the claim was not lost, no other worker can have had the item, so this worker removed it.
		lost := i.claimLost(inDoubt)
		i.hold.unlockAsync()
		if lost != nil {
			return fmt.Errorf("%w: %w", lost, errItemGone)
		}
	case errors.Is(err, errItemChanged):
		// If the claim was not lost, only a Put can have changed the item, which settles the old value.
		if i.claimLost(inDoubt) != nil {
			i.hold.unlockAsync()
			return i.hold.lock.lostError(LostUnknown, errItemChanged)
		}
		i.replaced.Store(true)
		_ = i.hold.Unlock(c.ctx) // see the default case
	case err != nil:
		return err
	case rec == nil:
		i.hold.unlockAsync()
	default: // the item cannot be redelivered until the claim is gone
		_ = i.hold.Unlock(c.ctx) // a lost claim is gone too
	}
	return nil
}

// complete tries to delete the item and its claim in one transaction. inDoubt reports that the store has not confirmed
// the transaction, but may have applied it or may still do so.
func (i *Item[T]) complete() (done, inDoubt bool) {
	s := i.hold.entry.session
	claimer := s.queues.claimer
	if claimer == nil {
		return false, false
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
	defer cancel()
	err := i.shared.await(ctx)
	i.shared = nil
	if errors.Is(err, batch.ErrDeclined) {
		if s.ended() {
			return false, false
		}
		err = claimer.Complete(ctx, i.hold.entry.beginCompleting(), i.entry)
	}
	return err == nil, err != nil && !errors.Is(err, driver.ErrConflict)
}

// claimLost asks the store whether the claim was lost, and retries until it replies or the session ends.
//
// inDoubt indicates that this worker may have removed the claim. No other client removes the claim of a live session,
// so if the claim is missing and the session is alive, the claim was not lost.
func (i *Item[T]) claimLost(inDoubt bool) error {
	s := i.hold.entry.session
	for backoff := (retry.Backoff{}); ; backoff.Wait(s.ctx) {
		if err := i.lost(); err != nil {
			return err
		}
		known, err := i.hold.entry.confirmLoss(s.ctx)
		if lost := (*LostError)(nil); inDoubt && errors.As(err, &lost) && lost.Reason == LostBroken {
			err = nil
		}
		if err != nil {
			return err
		}
		if known {
			return i.lost()
		}
	}
}

// lost returns the reason that the claim is known to be lost, or nil.
func (i *Item[T]) lost() error {
	if i.hold.ctx.Err() == nil {
		return nil
	}
	if cause := context.Cause(i.hold.ctx); errors.Is(cause, ErrLost) {
		return cause
	}
	return i.hold.lock.lostError(LostUnknown, nil) // released after a conflict
}
