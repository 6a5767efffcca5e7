package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// maxPoolMembers limits a Pool, whose waiters have an entry for each member.
const maxPoolMembers = 1024

// maxObservedMembers limits the calls of Trace.Blocked, for which a waiter keeps reading the whole queue.
const maxObservedMembers = 3

// A Pool acquires whichever of several locks is free first, such as one of three staging environments. The
// hold's Name method returns the member that the caller got.
//
// Each member is an ordinary lock, which can also be acquired directly or belong to other pools. A waiter joins
// the wait queue of every member, so it is served in FIFO order on each. The pool skips members that are frozen,
// that the caller already holds, or for which its build is superseded.
//
// Deadlock detection ignores a wait for a pool. A [Trace] sees a separate wait for each member, and what
// blocks the first three.
//
// Create a Pool with [NewPool]. It does not contact a backend until it is used, does not need to be closed, and
// is safe for concurrent use.
type Pool[H Held] struct {
	members []Locker[H]
}

var _ Locker[*Hold] = (*Pool[*Hold])(nil)

// NewPool returns a [Pool] of 1 to 1,024 locks. If several are free, the caller gets the first of them. NewPool
// returns [ErrInvalid] if the number of members is out of range, or a member is nil.
func NewPool[H Held](members ...Locker[H]) (*Pool[H], error) {
	if len(members) == 0 || len(members) > maxPoolMembers {
		return nil, &InvalidError{Field: "pool", Problem: fmt.Sprintf("must have 1 to %d members, not %d", maxPoolMembers, len(members))}
	}
	if slices.ContainsFunc(members, isNil[H]) {
		return nil, &InvalidError{Field: "pool", Problem: "contains a nil lock"}
	}
	return &Pool[H]{slices.Clone(members)}, nil
}

// TryLock acquires the first member that is free. If there is none, it returns the error of one member, and
// prefers a [*HeldError] that names a holder. Other errors are those of [Mutex.TryLock].
func (p *Pool[H]) TryLock(ctx context.Context) (none H, result error) {
	for _, member := range p.members {
		hold, err := member.TryLock(ctx)
		if err == nil || rankOf(err) == rankFatal {
			return hold, err
		}
		result = moreRelevant(result, err)
	}
	return none, result
}

// Lock blocks until it acquires a member. If the wait for any member fails, or an operator removes one of the
// waiter's entries, Lock leaves all wait queues and returns that error; see [Mutex.Lock].
func (p *Pool[H]) Lock(ctx context.Context) (H, error) {
	// Joining all queues at once would briefly occupy every free member.
	if hold, err := p.TryLock(ctx); !errors.Is(err, ErrHeld) && !errors.Is(err, ErrUnavailable) || ctx.Err() != nil {
		return hold, withContextError(ctx, err)
	}
	w := &poolWait[H]{turn: make(chan struct{}, 1)}
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	for i, member := range p.members {
		wg.Go(func() {
			call := &poolCall{turn: w.turn, unobserved: i >= maxObservedMembers}
			defer call.ended.Store(true)
			hold, err := member.Lock(context.WithValue(waitCtx, poolCallKey{}, call))
			if w.record(hold, err, ctx.Err() != nil) {
				cancel()
			} else {
				call.yield()
			}
		})
	}
	wg.Wait()
	return w.hold, w.err
}

// Do acquires a member, calls f and releases the member. See [Mutex.Do].
func (p *Pool[H]) Do(ctx context.Context, f func(ctx context.Context, hold H) error) error {
	return Do(ctx, p, f)
}

func (p *Pool[H]) releaseTimeout() (longest time.Duration) {
	for _, member := range p.members {
		longest = max(longest, releaseTimeoutOf(member))
	}
	return longest
}

// The ranks of a member's error. A pool that gets no member returns the error with the highest.
const (
	rankFatal = iota // applies to the whole pool
	rankReentry
	rankSuperseded
	rankFrozen
	rankHeld
)

func rankOf(err error) int {
	switch {
	case errors.Is(err, ErrFrozen):
		return rankFrozen
	case errors.Is(err, ErrHeld):
		return rankHeld
	case errors.Is(err, ErrSuperseded):
		return rankSuperseded
	case errors.Is(err, ErrDeadlock):
		return rankReentry
	}
	return rankFatal
}

// moreRelevant returns the error with the higher rank. a may be nil.
func moreRelevant(a, b error) error {
	if a == nil || rankOf(b) > rankOf(a) {
		return b
	}
	return a
}

// A poolWait collects the results of the concurrent waits of one Pool.Lock call.
type poolWait[H Held] struct {
	turn chan struct{} // see poolCall

	mu      sync.Mutex
	decided bool
	hold    H
	err     error
}

// record takes the result for one member, and reports whether the other waits must end. canceled means that they are
// already ending, because the caller's context is done.
func (w *poolWait[H]) record(hold H, err error, canceled bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.decided && err == nil: // a lease store grants a lock without asking for the turn
		discard(hold)
	case w.decided:
	case err == nil, rankOf(err) == rankFatal && !canceled:
		w.decided, w.hold, w.err = true, hold, err
	default:
		w.err = moreRelevant(w.err, err)
	}
	return w.decided
}

// discard releases a hold under which no work has started, in the background and regardless of MinHold.
func discard(held Held) {
	switch h := held.(type) {
	case *UnfencedHold:
		discard(h.hold)
	case *Hold:
		h.releaseOnce.Do(func() { h.end(errReleaseCause, 0) })
	default:
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		_ = h.Unlock(canceled) // the release continues regardless
	}
}

// A poolCall tells the acquisition of a lock that it is part of a Pool. Only the member that has the turn is admitted, so
// that the others record neither a build number nor an override. The context of the hold inherits the call, so it applies
// only until it has ended. A nil *poolCall always has the turn.
type poolCall struct {
	turn           chan struct{} // shared by the members; full while one of them has the turn
	unobserved     bool
	hasTurn, ended atomic.Bool
}

type poolCallKey struct{}

// poolCallOf returns the call that ctx belongs to, or nil.
func poolCallOf(ctx context.Context) *poolCall {
	if call, ok := ctx.Value(poolCallKey{}).(*poolCall); ok && !call.ended.Load() {
		return call
	}
	return nil
}

// awaitTurn blocks until the member may be admitted. If ctx is done first, it leaves the queue.
func (c *poolCall) awaitTurn(ctx context.Context, qe *queueEntry) error {
	if c == nil || c.hasTurn.Load() {
		return nil
	}
	select {
	case c.turn <- struct{}{}:
		c.hasTurn.Store(true)
		return nil
	case <-ctx.Done():
		qe.withdraw(withdrawnForMember)
		qe.lock.local.vacate(qe)
		return &HeldError{Name: qe.lock.name, Err: ctx.Err()}
	}
}

// yield passes the turn on, if the member has it.
func (c *poolCall) yield() {
	if c != nil && c.hasTurn.Swap(false) {
		<-c.turn
	}
}
