package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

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
// every acquisition reads the limit again. If there are entries ahead, an acquisition also reads the wait
// queue, which on ZooKeeper costs one read per entry.
//
// The first waiter watches every holder and the limit, and each later waiter watches the nearest waiter ahead
// of it. A release therefore wakes one waiter. If that waiter is admitted and others are behind it, it
// updates its entry, which wakes the next one. In total, a release costs one wake-up, plus one commit and one
// wake-up for each waiter that it admits. After a long wait, a holder also records when it acquired its permits,
// as described for [Object.HeldSince].
//
// ZooKeeper watches cannot be removed, so a client is also notified about entries that it watched during
// waits that have since succeeded.
type Semaphore struct {
	lockable
	limits    *Register[permitLimit]
	wantLimit int          // the limit passed to Client.Semaphore; 0 accepts any
	lastLimit atomic.Int64 // the last observed limit; 0 before the first use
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
	if limit < 0 || limit > math.MaxInt32 {
		return nil, &InvalidError{Field: "limit", Problem: fmt.Sprintf("must be between 0 and %d, not %d", math.MaxInt32, limit)}
	}
	if opts != nil && opts.Path != "" {
		return nil, &InvalidError{Field: "MutexOptions.Path", Problem: "is not supported for semaphores"}
	}
	limits, err := newRegister[permitLimit](c, driver.SpaceLimit, name)
	return &Semaphore{lockable: l, limits: limits, wantLimit: limit}, err
}

// Name returns the name of the semaphore.
func (s *Semaphore) Name() string { return s.name }

// Acquire blocks until it acquires the given number of permits. Unlocking the hold releases all of them.
// Fencing tokens increase in wait queue order, and concurrent holders have distinct tokens.
//
// Acquire returns [ErrInvalid] if permits is less than 1 or exceeds the limit, including when the limit is
// lowered during the wait. It returns [ErrConflict] if the stored limit differs, as described for
// [Client.Semaphore]. In other respects it behaves like [Mutex.Lock].
func (s *Semaphore) Acquire(ctx context.Context, permits int) (*Hold, error) {
	return s.traced(ctx, KindSemaphore, func(ctx context.Context) (*Hold, error) { return s.acquire(ctx, permits) })
}

func (s *Semaphore) acquire(ctx context.Context, permits int) (*Hold, error) {
	r, err := s.newRequest(ctx, permits)
	if err != nil {
		return nil, err
	}
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	r.entry.joined = r.since
	if err := r.entry.keepWaiting(ctx, r.step); err != nil {
		return nil, err
	}
	return r.grant(ctx)
}

// TryAcquire acquires the given number of permits if they are free and there are no waiters. Otherwise it
// immediately returns a [*HeldError] that names the owner of the last entry in the wait queue. If TryAcquire
// loses a race after joining the wait queue, it removes its entry in the background. Other errors are those
// of [Semaphore.Acquire].
func (s *Semaphore) TryAcquire(ctx context.Context, permits int) (*Hold, error) {
	return s.traced(ctx, KindSemaphore, func(ctx context.Context) (*Hold, error) { return s.tryAcquire(ctx, permits) })
}

func (s *Semaphore) tryAcquire(ctx context.Context, permits int) (*Hold, error) {
	r, err := s.newRequest(ctx, permits)
	if err != nil {
		return nil, err
	}
	if err := r.refresh(ctx); err != nil {
		return nil, fmt.Errorf("lock %q: %w", s.name, mapError(err))
	}
	if !r.fits {
		return nil, newHeldError(s.name, r.predecessor(), nil)
	}
	r.permitInfo.Limit = r.limit
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	if err := r.refresh(ctx); err != nil {
		return nil, r.entry.leaveAfterReadError(ctx, err)
	}
	if !r.fits {
		r.entry.leave()
		return nil, newHeldError(s.name, r.predecessor(), nil)
	}
	return r.grant(ctx)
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
		return 0, withPrefix(s.limits.describe(), mapError(err))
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
	err := s.limits.set(ctx, permitLimit(limit))
	if err == nil {
		s.lastLimit.Store(int64(limit))
	}
	return err
}

// ensureLimit stores the caller's limit if there is none, and otherwise checks that the stored limit matches. It
// does nothing once it has succeeded.
func (s *Semaphore) ensureLimit(ctx context.Context) error {
	for s.lastLimit.Load() == 0 {
		stored, err := s.limits.Get(ctx)
		switch {
		case err != nil:
			return err
		case stored.Version == 0 && s.wantLimit == 0:
			return fmt.Errorf("semaphore %q: %w: no limit has been set", s.name, ErrConflict)
		case stored.Version == 0:
			stored, err = s.limits.CompareAndSwap(ctx, 0, permitLimit(s.wantLimit))
			if errors.Is(err, ErrConflict) || errors.Is(err, errOutcomeUnknown) && ctx.Err() == nil {
				continue // another client wrote first, or this write may have succeeded; reread
			}
			if err != nil {
				return err
			}
		case s.wantLimit != 0 && int(stored.Value) != s.wantLimit:
			return fmt.Errorf("semaphore %q: %w: the limit is %d, not %d", s.name, ErrConflict, stored.Value, s.wantLimit)
		}
		s.lastLimit.Store(int64(stored.Value))
	}
	return nil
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
	entry := entries[len(entries)-1]
	_, stored, err := s.limits.decode(entry)
	if err != nil {
		return 0, entry, err
	}
	s.lastLimit.Store(int64(stored.Value))
	return int(stored.Value), entry, nil
}

// newRequest validates a request for permits, without joining the wait queue.
func (s *Semaphore) newRequest(ctx context.Context, permits int) (*permitRequest, error) {
	if permits < 1 {
		return nil, &InvalidError{Field: "permits", Problem: fmt.Sprintf("must be at least 1, not %d", permits)}
	}
	if alreadyHolds(ctx, s.client, s.queue) {
		return nil, fmt.Errorf("lock %q: %w", s.name, ErrDeadlock)
	}
	if err := s.ensureLimit(ctx); err != nil {
		return nil, err
	}
	if limit := int(s.lastLimit.Load()); permits > limit { // the limit may have been raised
		if _, _, err := s.readLimit(ctx); err != nil {
			return nil, fmt.Errorf("lock %q: %w", s.name, mapError(err))
		}
	}
	r := &permitRequest{sem: s, permitInfo: permitInfo{Permits: permits, Limit: int(s.lastLimit.Load())}, since: time.Now()}
	return r, r.checkLimit(r.permitInfo.Limit)
}

// A permitRequest holds the state of one Acquire or TryAcquire call.
type permitRequest struct {
	sem         *Semaphore
	entry       *queueEntry
	permitInfo  permitInfo // as written to the entry
	since       time.Time
	alone       bool // it was the only entry when created, so no successor regards it as a waiter
	unconfirmed bool // an update failed, so the stored entry may not match permitInfo

	// Set by refresh.
	ahead         []driver.Entry // the whole queue, if the request has not joined it
	fits          bool           // enough permits are free
	hasSuccessors bool           // the queue has entries behind this one
	total         int64          // the permits of ahead plus those of this request
	limit         int
	limitEntry    driver.Entry // the register entry that contains limit
}

func (r *permitRequest) checkLimit(limit int) error {
	if r.permitInfo.Permits > limit {
		return &InvalidError{Field: "permits", Problem: fmt.Sprintf("must not exceed the limit of %d (got %d)", limit, r.permitInfo.Permits)}
	}
	return nil
}

func (r *permitRequest) enter(ctx context.Context) (err error) {
	r.entry, err = r.sem.enter(ctx, r.encodeMeta())
	r.alone = err == nil && r.entry.snapshot().Alone
	return err
}

func (r *permitRequest) encodeMeta() []byte {
	kind := r.sem.kind
	if kind == "" {
		kind = KindSemaphore
	}
	return newPermitTemplate(kind, "", r.permitInfo, r.sem.owner).withPublished(r.sem.published).encode(r.since)
}

// refresh reads the queue and the limit to determine whether enough permits are free. The set of entries ahead can
// only shrink, so reading the limit after the queue is equivalent to reading both atomically.
func (r *permitRequest) refresh(ctx context.Context) error {
	r.ahead, r.hasSuccessors = nil, false
	entered := r.entry != nil
	if !entered || !r.alone {
		entries, err := r.sem.client.reader.List(ctx, r.sem.scope())
		if err != nil {
			return err
		}
		r.ahead = entries
		if entered && !r.splitAtOwn(entries) {
			return driver.ErrGone
		}
		if entered {
			r.entry.predecessor = r.predecessor()
		}
	}
	limit, source, err := r.sem.readLimit(ctx)
	if err != nil {
		return err
	}
	r.limit, r.limitEntry = limit, source
	r.total = totalPermits(r.ahead) + int64(r.permitInfo.Permits)
	r.fits = r.total <= int64(limit)
	return r.checkLimit(limit)
}

// predecessor returns the entry directly ahead, or nil.
func (r *permitRequest) predecessor() *driver.Entry {
	if len(r.ahead) == 0 {
		return nil
	}
	return &r.ahead[len(r.ahead)-1]
}

// splitAtOwn sets ahead and hasSuccessors from a listing. It returns false if the request's own entry is missing.
func (r *permitRequest) splitAtOwn(entries []driver.Entry) bool {
	own := r.entry.snapshot().ID
	for i, e := range entries {
		if e.ID == own {
			r.ahead, r.hasSuccessors = entries[:i], i < len(entries)-1
			return true
		}
	}
	return false
}

// allPermits is the weight of another recipe's entry, such as a mutex's. It exceeds every limit, but is small
// enough that sums do not overflow.
const allPermits int64 = math.MaxInt32 + 1

// totalPermits returns the number of permits that the entries hold or wait for, capped at allPermits.
func totalPermits(entries []driver.Entry) (total int64) {
	for _, e := range entries {
		total = min(allPermits, total+weight(readEntry(e)))
	}
	return total
}

func weight(e Entry) int64 {
	if e.Permits < 1 || e.Permits > math.MaxInt32 {
		return allPermits
	}
	return int64(e.Permits)
}

// admitted infers a semaphore's holders from the metadata in its entries. An entry counts as admitted if the
// permits up to and including its own fit the limit that it recorded, or if it is marked as granted. n is the
// number of admitted entries at the head of the queue. last is the index of the last entry that is not admitted, or
// -1.
//
// The result can lag. If the limit was lowered, an admitted entry may still be waiting; the first such waiter then
// updates its entry. An entry that is not admitted is either waiting or about to mark itself as granted. Entries
// behind it may hold permits if they joined after the limit was raised.
func admitted(queue []Entry) (n, last int) {
	n, last = len(queue), -1
	total := int64(0)
	for i, e := range queue {
		total = min(allPermits, total+weight(e))
		if total >= allPermits || total > int64(e.admission.Limit) && !e.admission.Granted {
			n, last = min(n, i), i
		}
	}
	return n, last
}

// step is the step function for keepWaiting. If too few permits are free, it blocks until that may have changed.
func (r *permitRequest) step(ctx context.Context) (bool, error) {
	if err := r.refresh(ctx); err != nil || r.fits {
		return r.fits, err
	}
	s := r.entry.session
	queue := make([]Entry, len(r.ahead))
	for i, e := range r.ahead {
		queue[i] = readEntry(e)
	}
	if _, last := admitted(queue); last >= 0 {
		// That entry is also waiting, or belongs to another recipe. Either way, it must be removed or marked as
		// granted before this request can succeed.
		return false, s.queues.Await(ctx, r.ahead[last])
	}
	if r.total <= int64(r.permitInfo.Limit) || r.unconfirmed { // the limit was lowered; stop looking like a holder
		r.permitInfo.Limit, r.unconfirmed = r.limit, true
		own, err := s.drv.Update(ctx, r.entry.snapshot(), r.encodeMeta())
		if err != nil {
			return false, err
		}
		s.confirm(r.entry, own)
		r.unconfirmed = false
	}
	return false, s.awaitAny(ctx, append([]driver.Entry{r.limitEntry}, r.ahead...))
}

// awaitAny blocks until one of the entries changes or is removed.
func (s *session) awaitAny(ctx context.Context, entries []driver.Entry) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(entries))
	for _, e := range entries {
		if !s.client.spawn(func() { results <- s.queues.Await(ctx, e) }) {
			return ErrClosed
		}
	}
	return <-results
}

// grant creates the hold. If other clients may regard the entry as a waiter, it marks the entry as granted.
func (r *permitRequest) grant(ctx context.Context) (*Hold, error) {
	hold, err := r.entry.grant(ctx)
	if err == nil && (r.hasSuccessors || r.unconfirmed || r.total > int64(r.permitInfo.Limit)) {
		r.sem.client.spawn(func() { // exits when the store confirms or the hold ends
			_ = hold.updateMeta(hold.ctx, "mark permits as held in semaphore", func(meta *entryMeta) { meta.Granted = true })
		})
	}
	return hold, err
}
