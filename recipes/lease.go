package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

const (
	defaultLeaseTTL  = 15 * time.Second
	minLeaseTTL      = 100 * time.Millisecond
	defaultLeasePoll = time.Second
	minLeasePoll     = time.Millisecond

	// The default of LeaseOptions.MaxHolds is one hold per ttlPerHold, which allows 4,000 renewals per second.
	ttlPerHold      = time.Millisecond
	minDefaultHolds = 1000
	maxDefaultHolds = 200_000
)

// ErrNoStore means that the table, database or file for leases does not exist yet. Dial functions return it,
// together with [ErrInvalid] or [ErrUnavailable], if their options forbid creating the storage.
var ErrNoStore = errors.New("lease storage has not been created yet")

// LeaseOptions configures a [LeaseClient]. A nil *LeaseOptions selects the defaults.
type LeaseOptions struct {
	// TTL is how long a lease lasts without renewal, and therefore how long a lock can outlive a crashed
	// holder. A hold survives an outage of half the TTL. The minimum is 100 ms. Defaults to 15 s.
	TTL time.Duration
	// MaxTTL, if greater than TTL, makes the TTL adaptive. It then starts at TTL, grows up to MaxTTL when requests
	// are slow or the process stalls, and shrinks by a second for every 10 calm seconds. It must be from TTL to
	// 30 days, or 0 for a fixed TTL. In a URL, the range is written as ttl=5s..60s.
	//
	// Each renewal applies the current TTL. If a third-party driver does not implement [driver.VariableTTL], each
	// hold keeps the TTL with which it was requested.
	MaxTTL time.Duration
	// Poll is the maximum polling interval of a waiter, and the polling interval of Watch. Defaults to 1 s.
	//
	// A waiter starts at Poll/32 and doubles the interval after each attempt. If the store notifies waiters
	// of releases, they use the full interval from the start. The exception on such stores is a LeaseMutex
	// that acquired the lock less than 1 ms earlier: it polls every 1 to 2 ms until it sees the same holder
	// twice.
	//
	// For a [Client] on a SQL database or Redis, the default is 250 ms or less, except for reading lease clients' holds.
	Poll time.Duration
	// MaxHolds is the number of locks that the client can hold at once. Beyond it, Lock and TryLock return
	// [ErrSessionFull]; concurrent calls can exceed it slightly. Defaults to 1,000 per second of TTL, but at
	// least 1,000 and at most 200,000.
	//
	// Each hold is renewed separately, so a slow store can sustain fewer holds. Renewals take priority over the
	// client's other requests: while they occupy all connections, Lock waits and TryLock returns [ErrUnavailable].
	//
	// For a [Client] on a SQL database or Redis, the limit also counts waits, and one request renews them all.
	MaxHolds int
	// Client holds the options that are common to all drivers. Its ConnectTimeout limits each request to the
	// backend.
	Client ClientOptions
}

func (o *LeaseOptions) withDefaults() (LeaseOptions, error) {
	var opts LeaseOptions
	if o != nil {
		opts = *o
	}
	if opts.TTL == 0 {
		opts.TTL = defaultLeaseTTL
	}
	if opts.TTL < minLeaseTTL {
		return opts, &InvalidError{Field: "LeaseOptions.TTL", Problem: fmt.Sprintf("must be at least %v", minLeaseTTL)}
	}
	if opts.MaxTTL != 0 && (opts.MaxTTL < opts.TTL || opts.MaxTTL > longestAdaptiveTTL) {
		return opts, &InvalidError{Field: "LeaseOptions.MaxTTL", Problem: fmt.Sprintf("must be between the TTL (%v) and 30 days", opts.TTL)}
	}
	if opts.Poll == 0 {
		opts.Poll = defaultLeasePoll
	}
	if opts.Poll < minLeasePoll {
		return opts, &InvalidError{Field: "LeaseOptions.Poll", Problem: fmt.Sprintf("must be at least %v", minLeasePoll)}
	}
	if opts.MaxHolds == 0 {
		opts.MaxHolds = int(min(max(opts.TTL/ttlPerHold, minDefaultHolds), maxDefaultHolds))
	}
	if opts.MaxHolds < 0 {
		return opts, &InvalidError{Field: "LeaseOptions.MaxHolds", Problem: "must not be negative"}
	}
	return opts, nil
}

// A LeaseClient creates mutexes on a lease store: a SQL database, Redis, DynamoDB or Kubernetes. Lease stores
// have no wait queues, so waiters acquire a lock in no particular order, and recipes that depend on ordering
// are not available. Each hold is a separate lease, which the client renews until the lock is released.
//
// Create a LeaseClient with a driver's Open or Dial function, and use one per process and backend. A
// LeaseClient is safe for concurrent use.
type LeaseClient struct {
	*leaseCore
}

// NewLeaseClient returns a client for a store whose leases have fencing tokens, without contacting the
// backend. It is intended for driver authors; applications call a driver's Open or Dial function instead.
// Closing the client closes leaser.
//
// A nil opts selects the defaults. NewLeaseClient returns [ErrInvalid] if an option is out of range.
func NewLeaseClient(leaser driver.Leaser, opts *LeaseOptions) (*LeaseClient, error) {
	core, err := newLeaseCore(leaser, opts)
	if err != nil {
		return nil, err
	}
	return &LeaseClient{core}, nil
}

// leaseCore is the implementation that LeaseClient and UnfencedClient share.
type leaseCore struct {
	leaser       *leaseDriver
	store        *leaseStore
	requests     *throttle.Scheduler // admits every request to leaser
	maxHolds     int
	fullWarnings throttle.Cooldown
	variable     bool          // the TTL is adaptive, and can change with each request; see driver.VariableTTL
	ttl          time.Duration // the fixed or the shortest TTL
	maxTTL       time.Duration // the fixed or the longest TTL
	poll         time.Duration
	client       *Client // provides the options, the goroutine pool, and read access through a leaseStore

	mu             sync.Mutex
	sessions       map[*session]struct{}     // one per held lease; nil after Close
	keepaliveTimer *time.Timer               // runs startKeepalives; nil while there are no sessions
	signals        map[string]*releaseSignal // by lock name, for the locks that have waiters in this client

	closer closer
}

func newLeaseCore(leaser driver.Leaser, opts *LeaseOptions) (*leaseCore, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	store := newLeaseStore(leaser, o)
	client, err := newClient(store, &o.Client)
	if err != nil {
		return nil, err
	}
	store.timeout, client.journal = client.opts.ConnectTimeout, store
	client.adaptTTL(o.TTL, o.MaxTTL)
	return &leaseCore{
		leaser: store.leaser, store: store, requests: store.requests, maxHolds: o.MaxHolds, ttl: o.TTL, poll: o.Poll, client: client,
		variable: o.MaxTTL > o.TTL && store.leaser.variable, maxTTL: max(o.TTL, o.MaxTTL),
		sessions: map[*session]struct{}{}, signals: map[string]*releaseSignal{},
	}, nil
}

// Engine returns the name of the store, such as "postgres".
func (c *leaseCore) Engine() string { return c.leaser.Engine() }

// Owner returns the identity that this client writes to its leases.
func (c *leaseCore) Owner() Owner { return c.client.Owner() }

// TTL returns how long a lease lasts without renewal. For an adaptive TTL, it returns the current target.
func (c *leaseCore) TTL() time.Duration {
	if p := c.client.ttlPolicy; p != nil {
		return p.Target()
	}
	return c.ttl
}

// SetTargetTTL sets the target of an adaptive TTL. See [Client.SetTargetTTL].
func (c *leaseCore) SetTargetTTL(ttl time.Duration) { c.client.SetTargetTTL(ttl) }

// Ping checks that the backend is reachable. See [Client.Ping].
func (c *leaseCore) Ping(ctx context.Context) error { return c.client.Ping(ctx) }

// Objects lists the locks that are currently held; see [Client.Objects]. Lease stores do not track waiters,
// so the result never includes any.
func (c *leaseCore) Objects(ctx context.Context, filter Filter) ([]Object, error) {
	return c.client.Objects(ctx, filter)
}

// Watch streams changes to locks; see [Client.Watch]. It polls the backend every LeaseOptions.Poll, so it can
// miss short holds.
func (c *leaseCore) Watch(ctx context.Context, filter Filter) iter.Seq2[Change, error] {
	return c.client.Watch(ctx, filter)
}

// Follow streams the history of holds; see [Client.Follow]. Like Watch, it polls and can miss short holds.
// Only the At field of a [Position] is used.
func (c *leaseCore) Follow(ctx context.Context, from Position) iter.Seq2[Event, error] {
	return c.client.Follow(ctx, from)
}

// Inspect returns the state of the named lock without acquiring it. The result has no entries if the lock is
// free.
func (c *leaseCore) Inspect(ctx context.Context, name string) (Object, error) {
	return c.client.Inspect(ctx, name)
}

// Lock returns the state of the named lock. Despite its name, it does not acquire the lock.
//
// Deprecated: Use Inspect to read a lock's state, or [LeaseMutex.Lock] to acquire it.
func (c *leaseCore) Lock(ctx context.Context, name string) (Object, error) {
	return c.Inspect(ctx, name)
}

// Close releases all of the client's holds and abandons its waits. The context of each hold is canceled with
// a [*LostError] whose Reason is [LostClosed], and blocked calls return [ErrClosed].
//
// Close returns an error if the backend does not confirm within CloseTimeout. Any remaining leases then
// expire with their TTL. Subsequent calls return the same result.
func (c *leaseCore) Close() error { return c.closer.do(c.close) }

func (c *leaseCore) close() error {
	c.client.cancel(ErrClosed)
	c.mu.Lock()
	sessions := c.sessions
	c.sessions = nil
	if c.keepaliveTimer != nil {
		c.keepaliveTimer.Stop()
	}
	c.mu.Unlock()
	for s := range sessions {
		s.terminate(&LostError{Reason: LostClosed})
	}
	var err error
	failed := 0
	for s := range sessions {
		if result := <-s.closeResult; result != nil {
			err, failed = cmp.Or(err, result), failed+1
		}
	}
	switch {
	case failed == 1:
		err = fmt.Errorf("close: %w", mapError(err))
	case failed > 1:
		err = fmt.Errorf("close: %d locks were not released, and will expire with their TTL: %w", failed, mapError(err))
	}
	return oneline.Join(err, c.client.Close())
}

// A releaseSignal wakes a client's waiters when the same client releases the lock, so they need not wait for a
// poll.
type releaseSignal struct {
	waiters int           // reference count
	ch      chan struct{} // closed and replaced at each release
}

// addWaiter registers a waiter for the named lock. The caller must call done when it stops waiting.
func (c *leaseCore) addWaiter(name string) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sig := c.signals[name]
	if sig == nil {
		sig = &releaseSignal{ch: make(chan struct{})}
		c.signals[name] = sig
	}
	sig.waiters++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		sig.waiters--
		if sig.waiters == 0 {
			delete(c.signals, name)
		}
	}
}

// releaseChan returns a channel that is closed the next time this client releases the named lock. The caller must
// have registered with addWaiter.
func (c *leaseCore) releaseChan(name string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signals[name].ch
}

// notifyRelease wakes this client's waiters for the named lock.
func (c *leaseCore) notifyRelease(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sig := c.signals[name]; sig != nil {
		close(sig.ch)
		sig.ch = make(chan struct{})
	}
}

// checkRoom returns an error if the client may not hold another lock.
func (c *leaseCore) checkRoom() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := len(c.sessions)
	if u := (Usage{Used: held, Limit: c.maxHolds, Unit: "holds"}); u.NearlyFull() && c.fullWarnings.Allow(onceWarningInterval) {
		c.client.spawn(func() { c.client.warnNearlyFull(c.client.ctx, "leases", u) }) // a lease store has no groups
	}
	if held < c.maxHolds {
		return nil
	}
	for s := range c.sessions { // Unlock can return just before its session is removed
		if s.drv.(*leaseSession).isReleased() {
			held--
			if held < c.maxHolds {
				return nil
			}
		}
	}
	return fmt.Errorf("%w: the client holds %d locks: release some, or raise LeaseOptions.MaxHolds", ErrSessionFull, held)
}

// startSession returns a session for a lease that was requested at start. If the client is closed, the session has
// already ended. The caller must be running under Client.spawn or Client.runInline.
func (c *leaseCore) startSession(lease *leaseSession, start time.Time) *session {
	s := newSession(c.client, lease, start)
	lease.owner = s
	if c.variable {
		s.variable = lease
	}
	c.mu.Lock()
	closed := c.sessions == nil
	if !closed {
		c.sessions[s] = struct{}{}
		if c.keepaliveTimer == nil {
			c.keepaliveTimer = time.AfterFunc(c.ttl/marginDivisor/2, c.startKeepalives)
		}
	}
	c.mu.Unlock()
	if closed {
		s.terminate(&LostError{Reason: LostClosed})
	}
	return s
}

// startKeepalives starts the keepalive goroutine of every session that lacks one, and reschedules itself until no
// sessions remain. With one timer per client, a short hold needs neither a timer nor a goroutine of its own.
func (c *leaseCore) startKeepalives() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sessions) == 0 {
		c.keepaliveTimer = nil
		return
	}
	for s := range c.sessions {
		s.startKeepalive()
	}
	c.keepaliveTimer.Reset(c.ttl / marginDivisor / 2)
}

func (c *leaseCore) removeSession(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sessions, s)
}

// release releases a lease, ahead of any acquisitions that are waiting to be sent.
func (c *leaseCore) release(ctx context.Context, lease driver.Lease) error {
	return c.requests.Do(ctx, throttle.Release, func() error { return c.leaser.Release(ctx, lease) })
}

// acquireTimeout limits an acquire request, and separately its wait for a slot. With one timeout for both, an overloaded
// client would send only requests that are about to be canceled.
func (c *leaseCore) acquireTimeout() time.Duration {
	return min(c.client.opts.ConnectTimeout, c.TTL()/renewDivisor)
}

// enterToAcquire waits for a slot of throttle.Normal for an acquire request.
func (c *leaseCore) enterToAcquire(ctx context.Context) error {
	if c.requests.TryEnter(throttle.Normal) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.acquireTimeout())
	defer cancel()
	defer context.AfterFunc(c.client.ctx, cancel)()
	return c.requests.Enter(ctx, throttle.Normal)
}
