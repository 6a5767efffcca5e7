package recipes

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultLeaseTTL  = 15 * time.Second
	leastLeaseTTL    = 100 * time.Millisecond
	defaultLeasePoll = time.Second
	leastLeasePoll   = time.Millisecond
)

// ErrNoStore means that the table, database or file for leases does not exist yet. Dial functions return it,
// together with [ErrInvalid] or [ErrUnavailable], if their options forbid creating the storage.
var ErrNoStore = errors.New("lease storage has not been created yet")

// LeaseOptions configures a [LeaseClient]. A nil *LeaseOptions selects the defaults.
type LeaseOptions struct {
	// TTL is how long a lease lasts without renewal, and therefore how long a lock can outlive a crashed
	// holder. Leases are renewed every quarter of the TTL. The minimum is 100 ms. Defaults to 15 s.
	TTL time.Duration
	// Poll is the maximum polling interval of a waiter, and the polling interval of Watch. Defaults to 1 s.
	//
	// A waiter starts at Poll/32 and doubles the interval after each attempt. If the store notifies waiters
	// of releases, they use the full interval from the start. The exception on such stores is a LeaseMutex
	// that acquired the lock less than 1 ms earlier: it polls every 1 to 2 ms until it sees the same holder
	// twice.
	Poll time.Duration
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
	if opts.TTL < leastLeaseTTL {
		return opts, &InvalidError{Field: "LeaseOptions.TTL", Problem: fmt.Sprintf("must be at least %v", leastLeaseTTL)}
	}
	if opts.Poll == 0 {
		opts.Poll = defaultLeasePoll
	}
	if opts.Poll < leastLeasePoll {
		return opts, &InvalidError{Field: "LeaseOptions.Poll", Problem: fmt.Sprintf("must be at least %v", leastLeasePoll)}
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

// leaseCore is what clients of leases have in common.
type leaseCore struct {
	leaser driver.Leaser
	prompt bool // requests end with their contexts
	ttl    time.Duration
	poll   time.Duration
	client *Client // over the leases as if they were entries: for reading, goroutines and options

	mu       sync.Mutex
	sessions map[*session]struct{} // of the leases that are held
	patrol   *time.Timer           // has those kept that have not been released soon; nil while there is none
	freed    map[string]*freed     // by name, for those who wait

	closeOnce sync.Once
	closeErr  error
}

func newLeaseCore(leaser driver.Leaser, opts *LeaseOptions) (*leaseCore, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	prompt, ok := leaser.(driver.Prompt)
	leaser = tracedLeaser(leaser, o.Client.Trace)
	store := &leaseStore{leaser: leaser, pause: o.Poll}
	client, err := newClient(store, &o.Client)
	if err != nil {
		return nil, err
	}
	store.timeout = client.opts.ConnectTimeout
	return &leaseCore{
		leaser: leaser, prompt: ok && prompt.Prompt(), ttl: o.TTL, poll: o.Poll, client: client,
		sessions: map[*session]struct{}{}, freed: map[string]*freed{},
	}, nil
}

// Engine returns the name of the store, such as "postgres".
func (c *leaseCore) Engine() string { return c.leaser.Engine() }

// Owner returns the identity that this client writes to its leases.
func (c *leaseCore) Owner() Owner { return c.client.Owner() }

// TTL returns how long a lease lasts without renewal.
func (c *leaseCore) TTL() time.Duration { return c.ttl }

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

// Break force-releases a lock. It removes exactly the lease that entry describes, as returned by Inspect,
// Objects or Watch, and never a later one.
//
// The holder is not notified. It finds out at its next renewal, within a quarter of its TTL, when its context
// is canceled with a [*LostError] whose Reason is [LostUnknown]. Until then it keeps working, and only a
// resource that checks the fencing token can reject that work.
//
// Break returns nil once the backend has confirmed the removal. If the lease no longer exists, it changes
// nothing and returns [ErrConflict]. After [ErrUnavailable] or the context's error, the lease may or may not
// have been removed. Other errors are [ErrInvalid], [ErrDenied] and [ErrClosed].
func (c *leaseCore) Break(ctx context.Context, name string, entry Entry) error {
	if err := validateName(name); err != nil {
		return err
	}
	if entry.ID == "" {
		return &InvalidError{Field: "entry", Problem: "has no ID"}
	}
	if c.client.ctx.Err() != nil {
		return ErrClosed
	}
	unsettled := false
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		attempt, cancel := context.WithTimeout(ctx, c.client.opts.ConnectTimeout)
		lease, err := c.leaseOf(attempt, name, entry)
		if err == nil {
			err = c.leaser.Release(attempt, lease)
		}
		cancel()
		switch {
		case err == nil, unsettled && errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrGone):
			return fmt.Errorf("break lock %q: %w: lease %s no longer exists", name, ErrConflict, entry.ID)
		case permanent(err), ctx.Err() != nil:
			return fmt.Errorf("break lock %q: %w", name, fault(err))
		}
		unsettled = true
	}
}

// Close releases all of the client's holds and abandons its waits. The context of each hold is canceled with
// a [*LostError] whose Reason is [LostClosed], and blocked calls return [ErrClosed].
//
// Close returns an error if the backend does not confirm within CloseTimeout. Any remaining leases then
// expire with their TTL. Subsequent calls return the same result.
func (c *leaseCore) Close() error {
	c.closeOnce.Do(func() { c.closeErr = c.close() })
	return c.closeErr
}

func (c *leaseCore) close() error {
	c.client.stop(ErrClosed)
	c.mu.Lock()
	sessions := c.sessions
	c.sessions = nil
	if c.patrol != nil {
		c.patrol.Stop()
	}
	c.mu.Unlock()
	for s := range sessions {
		s.lose(&LostError{Reason: LostClosed})
	}
	var err error
	for s := range sessions {
		err = oneline.Join(err, <-s.closed)
	}
	if err != nil {
		err = fmt.Errorf("close: %w", fault(err))
	}
	return oneline.Join(err, c.client.Close())
}

// freed is what goroutines of this client wait for beside each other.
type freed struct {
	waiting int           // so many calls
	now     chan struct{} // closed when this client releases the name
}

// expect notes that a call waits for the name, until it calls done.
func (c *leaseCore) expect(name string) (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.freed[name]
	if f == nil {
		f = &freed{now: make(chan struct{})}
		c.freed[name] = f
	}
	f.waiting++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if f.waiting--; f.waiting == 0 {
			delete(c.freed, name)
		}
	}
}

// await returns a channel that is closed when this client releases a name that is waited
// for.
func (c *leaseCore) await(name string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.freed[name].now
}

// free wakes those of this client who wait for the name.
func (c *leaseCore) free(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.freed[name]; f != nil {
		close(f.now)
		f.now = make(chan struct{})
	}
}

// begin supervises a lease that was asked for at start. It is called in a goroutine of
// the client. If that is closed, the session is over at once.
func (c *leaseCore) begin(lease *leaseSession, start time.Time) *session {
	s := newSession(c.client, lease, nil, start)
	c.mu.Lock()
	closed := c.sessions == nil
	if !closed {
		c.sessions[s] = struct{}{}
		if c.patrol == nil {
			c.patrol = time.AfterFunc(s.margin()/2, c.keepSessions)
		}
	}
	c.mu.Unlock()
	if closed {
		s.lose(&LostError{Reason: LostClosed})
	}
	return s
}

// keepSessions has all sessions kept that there are, and comes back until there are none. One timer for all
// costs a lock that is soon released nothing.
func (c *leaseCore) keepSessions() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sessions) == 0 {
		c.patrol = nil
		return
	}
	for s := range c.sessions {
		s.begin()
	}
	c.patrol.Reset(c.ttl / marginPart / 2)
}

// ended forgets a session.
func (c *leaseCore) ended(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sessions, s)
}
