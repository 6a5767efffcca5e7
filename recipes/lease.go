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

// ErrNoStore says that there is no table, database or file yet that would keep leases. Dial functions return it, beside
// ErrInvalid or ErrUnavailable, if their options have them make nothing.
var ErrNoStore = errors.New("lease storage has not been created yet")

// LeaseOptions adjust a LeaseClient. A nil *LeaseOptions means all defaults.
type LeaseOptions struct {
	// TTL is for how long a lock outlives its holder, 100 ms at the least. It is
	// renewed after a quarter of it. Defaults to 15 s.
	TTL time.Duration
	// Poll is the longest pause before who waits for a lock asks the store again. It begins
	// at a 32nd of that and doubles. Where the store tells of releases it is Poll from the
	// start, except for a LeaseMutex that got the lock less than 1 ms ago: that asks every 1 to 2 ms,
	// until it finds the same holder twice. Watch asks once in a Poll. Defaults to 1 s.
	Poll time.Duration
	// Client has what all clients have in common. Its ConnectTimeout bounds each
	// request to the store.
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

// A LeaseClient makes locks on a store of leases: a database, Redis, DynamoDB, Kubernetes. Such a
// store has no queues, so the client has no recipes that need order, and who waits for
// a lock gets it in any order. Each lock that is held is a lease of its own, renewed
// until it is released.
//
// Make one with the Open or Dial function of a store's package, one per process and
// store. All methods may be called at the same time.
type LeaseClient struct {
	*leaseCore
}

// NewLeaseClient is for authors of stores; others call the Open or Dial of a store's package. It
// makes a client over a store whose leases have fencing tokens, and closes the store when it is
// closed. It sends nothing. A nil opts means all defaults. It returns ErrInvalid for options that are out of range.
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

// Engine is the name of the store, such as "postgres".
func (c *leaseCore) Engine() string { return c.leaser.Engine() }

// Owner is how this client presents itself.
func (c *leaseCore) Owner() Owner { return c.client.Owner() }

// TTL is for how long a lock outlives its holder.
func (c *leaseCore) TTL() time.Duration { return c.ttl }

// Ping asks the store for something small, as Client.Ping does.
func (c *leaseCore) Ping(ctx context.Context) error { return c.client.Ping(ctx) }

// Objects lists the locks that are held, see Client.Objects. Who waits isn't known to
// the store.
func (c *leaseCore) Objects(ctx context.Context, filter Filter) ([]Object, error) {
	return c.client.Objects(ctx, filter)
}

// Watch reports locks as Client.Watch does. It asks the store again and again, after
// LeaseOptions.Poll, so it may miss a holder that was quick.
func (c *leaseCore) Watch(ctx context.Context, filter Filter) iter.Seq2[Change, error] {
	return c.client.Watch(ctx, filter)
}

// Follow tells of holds as Client.Follow does, as far as Watch sees them. At is all that counts of a position.
func (c *leaseCore) Follow(ctx context.Context, from Position) iter.Seq2[Event, error] {
	return c.client.Follow(ctx, from)
}

// Inspect looks at the lock called name, and does not take it. What it returns has no entries if
// nobody holds the lock.
func (c *leaseCore) Inspect(ctx context.Context, name string) (Object, error) {
	return c.client.Inspect(ctx, name)
}

// Lock looks at the lock called name. It does not take it.
//
// Deprecated: use Inspect, which says so, or the client's Mutex and its Lock to take it.
func (c *leaseCore) Lock(ctx context.Context, name string) (Object, error) {
	return c.Inspect(ctx, name)
}

// Break takes a lock from who holds it: it removes the lease as it was seen by Inspect,
// Objects or Watch, and never another. The holder learns of it when it next renews the
// lease, a quarter of its TTL later at the most: its context ends then, with a
// *LostError whose reason is LostUnknown. Until then it goes on, so that only a resource
// that checks the token refuses its work.
//
// It returns nil when the store has confirmed; ErrConflict, and touches nothing, if the
// lease is not there any more; ErrInvalid, ErrDenied or ErrClosed; and ErrUnavailable
// or the context's error, after which the lease may or may not be gone.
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

// Close gives up everything the client holds and waits for. Contexts of holds end with
// a LostError whose reason is LostClosed, waiting calls return ErrClosed. It returns an
// error, within CloseTimeout, if the store did not confirm; what is left then goes when
// its TTL has passed. Further calls return the same.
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
