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
// wake-up for each waiter that it admits.
//
// ZooKeeper watches cannot be removed, so a client is also notified about entries that it watched during
// waits that have since succeeded.
type Semaphore struct {
	lockable
	limits *Register[permitLimit]
	asked  int          // the limit that the caller wants, or 0
	known  atomic.Int64 // the limit last seen, 0 before the first use
}

// A permitLimit is a limit of permits as it is stored.
type permitLimit int

// UnmarshalJSON refuses limits that no semaphore has: with a larger one a hold of all permits would leave some.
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
	l, err := c.lockable(name, opts)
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
	return &Semaphore{lockable: l, limits: limits, asked: limit}, err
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
	r, err := s.request(ctx, permits)
	if err != nil {
		return nil, err
	}
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	if err := r.place.keepWaiting(ctx, r.step); err != nil {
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
	r, err := s.request(ctx, permits)
	if err != nil {
		return nil, err
	}
	if err := r.look(ctx); err != nil {
		return nil, fmt.Errorf("lock %q: %w", s.name, fault(err))
	}
	if !r.fits {
		return nil, heldError(s.name, r.blocker(), nil)
	}
	r.quota.Limit = r.limit
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	if err := r.look(ctx); err != nil {
		return nil, r.place.leaveUnseen(ctx, err)
	}
	if !r.fits {
		r.place.leave()
		return nil, heldError(s.name, r.blocker(), nil)
	}
	return r.grant(ctx)
}

// Lock acquires one permit.
func (s *Semaphore) Lock(ctx context.Context) (*Hold, error) { return s.Acquire(ctx, 1) }

// TryLock tries to acquire one permit.
func (s *Semaphore) TryLock(ctx context.Context) (*Hold, error) { return s.TryAcquire(ctx, 1) }

// Locker returns a [Locker] that acquires the given number of permits.
func (s *Semaphore) Locker(permits int) Locker[*Hold] { return weighted{s, permits} }

type weighted struct {
	s       *Semaphore
	permits int
}

func (w weighted) Lock(ctx context.Context) (*Hold, error)    { return w.s.Acquire(ctx, w.permits) }
func (w weighted) TryLock(ctx context.Context) (*Hold, error) { return w.s.TryAcquire(ctx, w.permits) }

var _ Locker[*Hold] = (*Semaphore)(nil)

// Limit returns the stored limit. It returns [ErrConflict] if no limit is stored and the semaphore was
// created with a limit of 0. Other errors are those of [Register.Get].
func (s *Semaphore) Limit(ctx context.Context) (int, error) {
	if err := s.agree(ctx); err != nil {
		return 0, err
	}
	limit, _, err := s.limit(ctx)
	if err != nil {
		return 0, withPrefix(s.limits.what(), fault(err))
	}
	return limit, nil
}

// LastLimit returns the most recently observed limit, without contacting the backend. After an attempt to
// acquire permits, successful or not, this is the limit that applied to the attempt. It returns 0 before the
// first use.
func (s *Semaphore) LastLimit() int { return int(s.known.Load()) }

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
		s.known.Store(int64(limit))
	}
	return err
}

// agree makes sure that there is a limit, and that it is the one asked for unless
// that was made sure before.
func (s *Semaphore) agree(ctx context.Context) error {
	for s.known.Load() == 0 {
		stored, err := s.limits.Get(ctx)
		switch {
		case err != nil:
			return err
		case stored.Version == 0 && s.asked == 0:
			return fmt.Errorf("semaphore %q: %w: no limit has been set", s.name, ErrConflict)
		case stored.Version == 0:
			stored, err = s.limits.CompareAndSwap(ctx, 0, permitLimit(s.asked))
			if errors.Is(err, ErrConflict) || errors.Is(err, errUnsettled) && ctx.Err() == nil {
				continue // another was first, perhaps with the same, or perhaps this
			}
			if err != nil {
				return err
			}
		case s.asked != 0 && int(stored.Value) != s.asked:
			return fmt.Errorf("semaphore %q: %w: the limit is %d, not %d", s.name, ErrConflict, stored.Value, s.asked)
		}
		s.known.Store(int64(stored.Value))
	}
	return nil
}

// limit reads the limit, and returns the entry that has it.
func (s *Semaphore) limit(ctx context.Context) (int, driver.Entry, error) {
	q := s.limits.queue
	entries, err := s.client.view.List(ctx, driver.Scope{Space: q.Space, Name: q.Name})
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
	s.known.Store(int64(stored.Value))
	return int(stored.Value), entry, nil
}

// request prepares one.
func (s *Semaphore) request(ctx context.Context, permits int) (*request, error) {
	if permits < 1 {
		return nil, &InvalidError{Field: "permits", Problem: fmt.Sprintf("must be at least 1, not %d", permits)}
	}
	if holdsAlready(ctx, s.client, s.queue) {
		return nil, fmt.Errorf("lock %q: %w", s.name, ErrDeadlock)
	}
	if err := s.agree(ctx); err != nil {
		return nil, err
	}
	if limit := int(s.known.Load()); permits > limit { // it may have been raised
		if _, _, err := s.limit(ctx); err != nil {
			return nil, fmt.Errorf("lock %q: %w", s.name, fault(err))
		}
	}
	r := &request{sem: s, quota: quota{Permits: permits, Limit: int(s.known.Load())}, since: time.Now()}
	return r, r.possible(r.quota.Limit)
}

// A request is one for permits.
type request struct {
	sem   *Semaphore
	place *place
	quota quota // as the entry says
	since time.Time
	alone bool // it was the only entry, so no waiter behind it takes it for a waiter
	vague bool // whether the entry says what quota says is not known

	// What was seen last.
	ahead  []driver.Entry // the whole queue, for a request that is not in it
	fits   bool           // the permits are free
	behind bool           // others are behind
	total  int64          // permits taken up to and with this request
	limit  int
	source driver.Entry // has the limit
}

func (r *request) possible(limit int) error {
	if r.quota.Permits > limit {
		return &InvalidError{Field: "permits", Problem: fmt.Sprintf("must not exceed the limit of %d (got %d)", limit, r.quota.Permits)}
	}
	return nil
}

func (r *request) enter(ctx context.Context) (err error) {
	r.place, err = r.sem.enter(ctx, r.note())
	r.alone = err == nil && r.place.own().Alone
	return err
}

// note is the value of the entry.
func (r *request) note() []byte {
	kind := r.sem.kind
	if kind == "" {
		kind = KindSemaphore
	}
	return newQuotaTemplate(kind, "", r.quota, r.sem.owner).publishing(r.sem.shows).at(r.since)
}

// look finds out whether the permits are free. Nobody enters ahead of an entry, so
// what is ahead only becomes less: reading the limit after the queue is as good as
// reading both at once.
func (r *request) look(ctx context.Context) error {
	r.ahead, r.behind = nil, false
	entered := r.place != nil
	if !entered || !r.alone {
		entries, err := r.sem.client.view.List(ctx, r.sem.scope())
		if err != nil {
			return err
		}
		r.ahead = entries
		if entered && !r.cut(entries) {
			return driver.ErrGone
		}
		if entered {
			r.place.ahead = r.blocker()
		}
	}
	limit, source, err := r.sem.limit(ctx)
	if err != nil {
		return err
	}
	r.limit, r.source = limit, source
	r.total = tally(r.ahead) + int64(r.quota.Permits)
	r.fits = r.total <= int64(limit)
	return r.possible(limit)
}

// blocker is the entry directly ahead, or nil.
func (r *request) blocker() *driver.Entry {
	if len(r.ahead) == 0 {
		return nil
	}
	return &r.ahead[len(r.ahead)-1]
}

// cut divides the queue at the own entry, and reports whether that is there.
func (r *request) cut(entries []driver.Entry) bool {
	own := r.place.own().ID
	for i, e := range entries {
		if e.ID == own {
			r.ahead, r.behind = entries[:i], i < len(entries)-1
			return true
		}
	}
	return false
}

// all is what an entry of another recipe counts for: more than any limit. Sums of
// it don't overflow.
const all int64 = math.MaxInt32 + 1

// tally is the number of permits that the entries hold or wait for.
func tally(entries []driver.Entry) (total int64) {
	for _, e := range entries {
		total = min(all, total+weight(readEntry(e)))
	}
	return total
}

func weight(e Entry) int64 {
	if e.Permits < 1 || e.Permits > math.MaxInt32 {
		return all
	}
	return int64(e.Permits)
}

// admitted is how many entries, from the first on, hold a semaphore's permits by
// what they say: the permits up to and with theirs are within the limit that they
// knew, or they were granted theirs when it was not.
//
// An entry that is admitted by this may be waiting still, if the limit was lowered
// after it was made; the first one that waits then says so. One that is not
// admitted by this waits, or will say that it does not. Behind it others may hold
// permits, who came when the limit had been raised: last is the last one that waits by
// what it says, or -1 if none does.
func admitted(queue []Entry) (n, last int) {
	n, last = len(queue), -1
	total := int64(0)
	for i, e := range queue {
		total = min(all, total+weight(e))
		if total >= all || total > int64(e.quota.Limit) && !e.quota.Granted {
			n, last = min(n, i), i
		}
	}
	return n, last
}

// step looks, and if there are not enough permits waits for something to change.
func (r *request) step(ctx context.Context) (bool, error) {
	if err := r.look(ctx); err != nil || r.fits {
		return r.fits, err
	}
	s := r.place.session
	queue := make([]Entry, len(r.ahead))
	for i, e := range r.ahead {
		queue[i] = readEntry(e)
	}
	if _, last := admitted(queue); last >= 0 {
		// That one waits as well, or is of another recipe. In either case it goes, or
		// writes that it was admitted, before this one has a chance.
		return false, s.queues.Await(ctx, r.ahead[last])
	}
	if r.total <= int64(r.quota.Limit) || r.vague { // the limit is lower now; don't look like a holder
		r.quota.Limit, r.vague = r.limit, true
		own, err := s.drv.Update(ctx, r.place.own(), r.note())
		if err != nil {
			return false, err
		}
		s.confirm(r.place, own)
		r.vague = false
	}
	return false, s.awaitAny(ctx, append([]driver.Entry{r.source}, r.ahead...))
}

// awaitAny returns when one of the entries is gone or has changed.
func (s *session) awaitAny(ctx context.Context, entries []driver.Entry) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(entries))
	for _, e := range entries {
		if !s.client.start(func() { results <- s.queues.Await(ctx, e) }) {
			return ErrClosed
		}
	}
	return <-results
}

// grant makes a hold of permits that are free. It says so in the entry if someone
// behind may believe otherwise.
func (r *request) grant(ctx context.Context) (*Hold, error) {
	hold, err := r.place.grant(ctx)
	if err == nil && (r.behind || r.vague || r.total > int64(r.quota.Limit)) {
		r.sem.client.start(func() { // until the service confirms, or the hold is over
			_ = hold.rewrite(hold.ctx, "mark permits as held in semaphore", func(n *note) { n.Granted = true })
		})
	}
	return hold, err
}
