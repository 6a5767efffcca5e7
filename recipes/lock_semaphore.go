package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Semaphore is a distributed lock with a limited number of permits. Each holder acquires one or more.
// Waiters are served in FIFO order, so a large request is never overtaken by later, smaller ones.
//
// The limit is stored in the backend so that all users of the name agree on it. It persists while the
// semaphore is unused, and [Semaphore.SetLimit] can change it at any time.
//
// A semaphore shares its namespace and wait queue with [Mutex] and [RWMutex]. A hold of either counts as all
// permits, so a Mutex of the same name excludes every other holder.
//
// Create a Semaphore with [Client.Semaphore]. It does not contact the backend until it is used, does not need
// to be closed, and is safe for concurrent use. It is not reentrant, because holders that wait for additional
// permits could deadlock: acquiring with a context derived from a hold of the same name returns
// [ErrDeadlock]. Acquire all the permits you need in one call.
//
// # Costs
//
// Acquiring and releasing cost one commit each. The first use of a Semaphore reads or stores the limit, and
// every acquisition reads the limit again. If there are entries ahead, an acquisition also lists the wait
// queue. The number of requests does not depend on the number of holders, and a client's concurrent
// acquisitions share their reads and watches.
//
// Holders ignore the queue. The first waiter watches the wait queue and the limit, and each later waiter watches
// a waiter ahead of it. A release therefore wakes one client. A waiter that is admitted while others are
// behind it updates its entry, which costs one commit and wakes the waiters that watch it. After a long wait,
// a holder also records when it acquired its permits, as described for [Object.HeldSince].
//
// A semaphore has at most 10,000 holders and waiters in total, however many permits each of them requests.
type Semaphore struct {
	lockable
	limits    *registerRef[permitLimit]
	wantLimit int                    // the limit passed to Client.Semaphore; 0 accepts any
	asked     int                    // the limit passed to Client.KeySemaphore, or 0
	lastLimit atomic.Int64           // the last observed limit; 0 before the first use
	limitID   atomic.Pointer[string] // the register entry in which the limit was last found; see rereadLimit
}

// A permitLimit is the stored limit of a semaphore.
type permitLimit int

// UnmarshalJSON rejects out-of-range limits. With a limit of allPermits or more, a mutex would not exclude other
// holders.
func (l *permitLimit) UnmarshalJSON(data []byte) error {
	if err := json.Unmarshal(data, (*int)(l)); err != nil {
		return err
	}
	if *l < 1 || *l > math.MaxInt32 {
		return fmt.Errorf("invalid semaphore limit %d", *l)
	}
	return nil
}

// Semaphore returns the semaphore with the given name and limit. A limit of 0 means to use the stored limit.
// Names and options are the same as for [Client.Mutex], except that Path is not supported. It returns
// [ErrInvalid] if the name, the limit or an option is invalid.
//
// The first call that needs the limit stores it if the backend has none, and fails with [ErrConflict] if the
// backend has a different one. After that, the semaphore follows changes to the stored limit.
func (c *Client) Semaphore(name string, limit int, opts *MutexOptions) (*Semaphore, error) {
	l, err := c.newLockable(name, opts)
	if err != nil {
		return nil, err
	}
	if l.build != 0 {
		return nil, errBuildNeedsMutex
	}
	if limit < 0 || limit > math.MaxInt32 {
		return nil, &InvalidError{Field: "limit", Problem: fmt.Sprintf("must be between 0 and %d, not %d", math.MaxInt32, limit)}
	}
	if opts != nil && opts.Path != "" {
		return nil, &InvalidError{Field: "MutexOptions.Path", Problem: "is not supported for semaphores"}
	}
	limits, err := newRegisterRef[permitLimit](c, driver.SpaceLimit, name)
	return &Semaphore{lockable: l, limits: limits, wantLimit: limit}, err
}

// Name returns the name of the semaphore.
func (s *Semaphore) Name() string { return s.name }

// Acquire blocks until it acquires the given number of permits. Unlocking the hold releases all of them.
// Fencing tokens increase in wait queue order, and concurrent holders have distinct tokens.
//
// Acquire returns [ErrInvalid] if permits is less than 1 or exceeds the limit, including when the limit is
// lowered during the wait. It returns [ErrConflict] if the stored limit differs, as described for
// [Client.Semaphore], and [ErrFull] if the semaphore has too many holders and waiters. In other respects it
// behaves like [Mutex.Lock], except that a [*HeldError] may name any owner ahead of the caller.
func (s *Semaphore) Acquire(ctx context.Context, permits int) (*Hold, error) {
	return s.acquire(ctx, permits, s.lock)
}

// TryAcquire acquires the given number of permits if they are free and there are no waiters. Otherwise it
// immediately returns a [*HeldError] that names the owner of the last entry in the wait queue. If TryAcquire
// loses a race after joining the wait queue, it removes its entry in the background. Other errors are those
// of [Semaphore.Acquire].
func (s *Semaphore) TryAcquire(ctx context.Context, permits int) (*Hold, error) {
	return s.acquire(ctx, permits, s.tryLock)
}

func (s *Semaphore) acquire(ctx context.Context, permits int, lock func(context.Context, contender) (*Hold, error)) (*Hold, error) {
	return s.traced(ctx, KindSemaphore, func(ctx context.Context) (*Hold, error) {
		r, err := s.newRequest(ctx, permits)
		if err != nil {
			return nil, err
		}
		return lock(ctx, r)
	})
}

// Lock acquires one permit.
func (s *Semaphore) Lock(ctx context.Context) (*Hold, error) { return s.Acquire(ctx, 1) }

// TryLock tries to acquire one permit.
func (s *Semaphore) TryLock(ctx context.Context) (*Hold, error) { return s.TryAcquire(ctx, 1) }

// Locker returns a [Locker] that acquires the given number of permits.
func (s *Semaphore) Locker(permits int) Locker[*Hold] { return permitLocker{s, permits} }

type permitLocker struct {
	s       *Semaphore
	permits int
}

func (w permitLocker) Lock(ctx context.Context) (*Hold, error) { return w.s.Acquire(ctx, w.permits) }
func (w permitLocker) TryLock(ctx context.Context) (*Hold, error) {
	return w.s.TryAcquire(ctx, w.permits)
}

var _ Locker[*Hold] = (*Semaphore)(nil)

// Limit returns the stored limit. It returns [ErrConflict] if no limit is stored and the semaphore was
// created with a limit of 0. Other errors are those of [Register.Get].
func (s *Semaphore) Limit(ctx context.Context) (int, error) {
	if err := s.ensureLimit(ctx); err != nil {
		return 0, err
	}
	limit, _, err := s.readLimit(ctx)
	if err != nil {
		return 0, withPrefix(asRegister(s.limits).describe(), mapError(err))
	}
	return limit, nil
}

// LastLimit returns the most recently observed limit, without contacting the backend. After an attempt to
// acquire permits, successful or not, this is the limit that applied to the attempt. It returns 0 before the
// first use.
func (s *Semaphore) LastLimit() int { return int(s.lastLimit.Load()) }

// SetLimit unconditionally changes the limit for all users of the semaphore. Raising the limit admits
// waiters. If the limit is lowered, holders keep their permits, and no waiter is admitted until enough have
// been released.
//
// SetLimit returns [ErrInvalid] or the errors of [Register.Update].
func (s *Semaphore) SetLimit(ctx context.Context, limit int) error {
	if limit < 1 || limit > math.MaxInt32 {
		return &InvalidError{Field: "limit", Problem: fmt.Sprintf("must be between 1 and %d, not %d", math.MaxInt32, limit)}
	}
	err := s.setLimit(ctx, limit)
	if err == nil {
		s.lastLimit.Store(int64(limit))
	}
	return err
}

// readLimit returns the stored limit and the entry that contains it.
func (s *Semaphore) readLimit(ctx context.Context) (int, driver.Entry, error) {
	q := s.limits.queue
	entries, err := s.client.reader.List(ctx, driver.Scope{Space: q.Space, Name: q.Name})
	if err != nil {
		return 0, driver.Entry{}, err
	}
	if len(entries) == 0 {
		return 0, driver.Entry{}, fmt.Errorf("%w: the semaphore's limit was removed", ErrConflict)
	}
	return s.decodeLimit(entries[len(entries)-1])
}

// rereadLimit is like readLimit, but takes a single request unless the limit's entry was replaced. The result is at
// least as recent as the session's last survey.
func (s *Semaphore) rereadLimit(ctx context.Context, session *session) (int, driver.Entry, error) {
	id := s.limitID.Load()
	if id == nil {
		return s.readLimit(ctx)
	}
	entry, err := session.queues.surveyor.Read(ctx, s.limits.queue, *id)
	switch {
	case errors.Is(err, driver.ErrGone):
		return s.readLimit(ctx)
	case err != nil:
		return 0, entry, err
	}
	return s.decodeLimit(entry)
}

func (s *Semaphore) decodeLimit(entry driver.Entry) (int, driver.Entry, error) {
	_, stored, err := asRegister(s.limits).decode(entry)
	if err != nil {
		return 0, entry, err
	}
	s.lastLimit.Store(int64(stored.Value))
	s.limitID.Store(new(entry.ID))
	return int(stored.Value), entry, nil
}

// newRequest validates a request for permits, without joining the wait queue.
func (s *Semaphore) newRequest(ctx context.Context, permits int) (*permitRequest, error) {
	if permits < 1 {
		return nil, &InvalidError{Field: "permits", Problem: fmt.Sprintf("must be at least 1, not %d", permits)}
	}
	if err := s.checkReentry(ctx); err != nil { // before the limit is stored
		return nil, err
	}
	if err := s.ensureLimit(ctx); err != nil {
		return nil, err
	}
	if limit := int(s.lastLimit.Load()); permits > limit { // the limit may have been raised
		if _, _, err := s.readLimit(ctx); err != nil {
			return nil, fmt.Errorf("lock %q: %w", s.name, mapError(err))
		}
	}
	r := &permitRequest{sem: s, permitInfo: permitInfo{Permits: permits, Limit: int(s.lastLimit.Load()), Asked: s.asked}}
	return r, checkPermits(permits, r.permitInfo.Limit)
}

func checkPermits(permits, limit int) error {
	if permits > limit {
		return &InvalidError{Field: "permits", Problem: fmt.Sprintf("must not exceed the limit of %d (got %d)", limit, permits)}
	}
	return nil
}
