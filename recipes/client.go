package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
	"github.com/lockctl/lockctl/recipes/internal/ttlpolicy"
)

const (
	defaultConnectTimeout = 5 * time.Second
	defaultCloseTimeout   = 5 * time.Second
	defaultBreakGrace     = 2 * time.Second

	maxRenewalsPerTTL = 2 * marginDivisor // a lease's keepalive can start half a margin after the acquisition
)

// ClientOptions holds the options that are common to all drivers. A nil *ClientOptions selects the defaults.
type ClientOptions struct {
	// Owner identifies this client in the entries it creates. Empty fields default to the values from [Self].
	Owner Owner
	// ConnectTimeout limits the time to open a session, even if the caller's context allows longer. Defaults
	// to 5 s, unless the driver documents another default.
	ConnectTimeout time.Duration
	// CloseTimeout limits the duration of Close. It also limits cleanup that must run after a caller's
	// context is done, such as the release in [Mutex.Do]. Its default is that of ConnectTimeout.
	CloseTimeout time.Duration
	// BreakGrace is twice the time that [Client.Break] gives the work of another process to stop, once that process knows of the
	// break. It is also how long [Client.BreakNow] waits for a response. Defaults to 2 s.
	BreakGrace time.Duration
	// RenewalsPerTTL is how many times per TTL a session or lease is renewed, from 4 to 16. Defaults to 4. A driver
	// may renew more often.
	//
	// With any value, a hold survives an outage of half the TTL, including the time to reconnect. With more renewals,
	// more time remains until [Hold.Deadline] after such an outage: an eighth of the TTL with 4, and over a quarter
	// with 12. Raise it if your work starts to shut down ahead of the deadline.
	RenewalsPerTTL int
	// Trace receives the client's events. Defaults to nil, which disables tracing and has no overhead.
	Trace *Trace
	// AllowUnavailable makes Dial return a client instead of [ErrUnavailable], so that a service can start while its
	// backend is down. Dial still makes one attempt, which can take ConnectTimeout, and still fails if the URL is
	// invalid or the backend denies access. Defaults to false.
	//
	// The client reports the outage as described for [Trace].Warned, and retries about once per second. Until it has
	// completed Dial's checks and created any missing tables, recipes behave as in any other outage, and [Client.Ping]
	// returns the reason. If the backend then rejects the client, calls return the error that Dial would have returned,
	// and the client retries at least every 30 s.
	AllowUnavailable bool
}

func (o *ClientOptions) withDefaults() (ClientOptions, error) {
	var opts ClientOptions
	if o != nil {
		opts = *o
	}
	self := Self()
	if opts.Owner.Program == "" {
		opts.Owner.Program = self.Program
	}
	if opts.Owner.Host == "" {
		opts.Owner.Host = self.Host
	}
	if opts.Owner.PID == 0 {
		opts.Owner.PID = self.PID
	}
	if opts.Owner.User == "" {
		opts.Owner.User = self.User
	}
	opts.Owner = opts.Owner.sanitized()
	if opts.ConnectTimeout == 0 {
		opts.ConnectTimeout = defaultConnectTimeout
	}
	if opts.CloseTimeout == 0 {
		opts.CloseTimeout = defaultCloseTimeout
	}
	if opts.BreakGrace == 0 {
		opts.BreakGrace = defaultBreakGrace
	}
	if opts.RenewalsPerTTL == 0 {
		opts.RenewalsPerTTL = renewDivisor
	}
	if opts.RenewalsPerTTL < renewDivisor || opts.RenewalsPerTTL > maxRenewalsPerTTL {
		return opts, &InvalidError{Field: "ClientOptions.RenewalsPerTTL", Problem: fmt.Sprintf("must be from %d to %d", renewDivisor, maxRenewalsPerTTL)}
	}
	if opts.BreakGrace < 0 {
		return opts, &InvalidError{Field: "ClientOptions.BreakGrace", Problem: "must not be negative"}
	}
	if opts.ConnectTimeout < 0 {
		return opts, &InvalidError{Field: "ClientOptions.ConnectTimeout", Problem: "must not be negative"}
	}
	if opts.CloseTimeout < 0 {
		return opts, &InvalidError{Field: "ClientOptions.CloseTimeout", Problem: "must not be negative"}
	}
	return opts, nil
}

// A Client creates recipes on one backend. All of its recipes share a single session, which the client opens
// on first use and renews until it is closed. If the session is lost, so are all of the client's holds, and
// the next call that needs a session opens a new one. With an adaptive TTL on etcd and ZooKeeper, such a call
// also replaces a session that has no holds or waits and an outdated TTL.
//
// Create a Client with lockctl.Dial or a driver's Open or Dial function, and use one per process and backend.
// A Client is safe for concurrent use.
type Client struct {
	reader        storeReader
	store         *storeDriver   // nil for a lease store, which has no sessions or registers
	journal       driver.Journal // covers the same entries as reader; nil if the driver has none
	bridge        *bridge        // nil unless the store shares its locks with lease clients
	opts          ClientOptions
	ttlPolicy     *ttlpolicy.Policy // nil if the TTL is fixed
	defaultConfig lockConfig        // shared by all locks that have default options

	ctx    context.Context // canceled by Close
	cancel context.CancelCauseFunc
	tasks  lifetime.Group // all of the client's goroutines; closed under mu, which orders that against settlements and sessions

	onces   interface{ close(context.Context) error } // see oncesOf
	updates throttle.UpdateGates
	freezes freezeCache
	shared  sharedReads

	latchesPruned, barriersPruned atomic.Int64 // see pruneMarkers

	sessions *sessionSlot
	// entering limits the concurrent requests of all private slots to join a queue. Those to open a session count as the zero queue.
	entering throttle.EnterSlots
	renewals inflight.Window // see renewalScale
	inboxes  inboxRelay

	pendingJoins atomic.Int32 // see introspect.PendingJoins

	sweeper     holdSweeper
	recentLocks recentLocks
	waitMirrors waitMirrors

	mu       sync.Mutex
	settling int           // the running goroutines of spawnSettlement
	settled  chan struct{} // nil unless Close has had to wait for them; closed when none is left

	closer  closer
	closing chan struct{} // closed when Close no longer honors MinHold
}

// A storeReader provides the read access that coordination stores and lease stores have in common.
type storeReader interface {
	Engine() string
	List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error)
	Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error
	Close() error
}

// NewClient returns a client that uses store, without contacting the backend. It is intended for driver
// authors; applications call a driver's Open or Dial function instead. Closing the client closes the store.
//
// A nil opts selects the defaults. NewClient returns [ErrInvalid] if an option is out of range.
func NewClient(store driver.Store, opts *ClientOptions) (*Client, error) {
	var trace *Trace
	if opts != nil {
		trace = opts.Trace
	}
	drv := resolveStore(store, trace)
	c, err := newClient(drv, opts)
	if err != nil {
		return nil, err
	}
	c.store, c.journal = drv, drv.journal
	c.entering.Releases = &drv.lanes[laneUpkeep]
	if drv.reaper != nil {
		c.reader = reapingStore{storeDriver: drv}
	}
	if drv.adaptive != nil {
		c.adaptTTL(drv.adaptive.TTLRange())
	}
	return c, nil
}

func newClient(reader storeReader, opts *ClientOptions) (*Client, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Client{reader: reader, opts: o, onces: &onceRegistry{}, closing: make(chan struct{})}
	c.defaultConfig = lockConfig{owner: o.Owner, mutexMode: lockMode{meta: newTemplate(KindMutex, "", o.Owner)}}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.sessions = &sessionSlot{client: c, ctx: c.ctx}
	c.renewals.Scale = renewalScale
	return c, nil
}

// mapError is like the function mapError, but the result also matches ErrClosed if the client is closed, because
// Close may have interrupted the request.
func (c *Client) mapError(err error) error {
	if err != nil && c.ctx.Err() != nil && !errors.Is(err, driver.ErrClosed) {
		return fmt.Errorf("%w: %w", ErrClosed, mapError(err))
	}
	return mapError(err)
}

// Engine returns the name of the store, such as "etcd", "zookeeper" or "postgres".
func (c *Client) Engine() string { return c.reader.Engine() }

// Owner returns the identity that this client writes to its entries.
func (c *Client) Owner() Owner { return c.opts.Owner }

// Trace returns ClientOptions.Trace, which may be nil. It is intended for recipes in other packages.
func (c *Client) Trace() *Trace { return c.opts.Trace }

// CloseTimeout returns ClientOptions.CloseTimeout, or the driver's default. It is intended for recipes in other packages.
func (c *Client) CloseTimeout() time.Duration { return c.opts.CloseTimeout }

// Connect opens the client's session if it has none. Calling Connect is optional, because sessions are opened
// on demand. Use it to fail early if the backend does not grant a session.
//
// Connect returns [ErrUnavailable] (including when ctx is done first), [ErrDenied] or [ErrClosed].
func (c *Client) Connect(ctx context.Context) error {
	s, err := c.session(ctx)
	s.done()
	return err
}

// Ping performs a small read and returns nil if the backend replies. It is intended for health checks and
// does not open a session. Ping waits at most ConnectTimeout; a cluster that has lost its quorum does not
// reply.
//
// It returns [ErrUnavailable], [ErrDenied] or [ErrClosed].
func (c *Client) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.ConnectTimeout)
	defer cancel()
	_, err := c.list(ctx, driver.Scope{Space: driver.SpaceLock, Name: "ping", First: true})
	if err != nil {
		return fmt.Errorf("ping %s: %w", c.Engine(), err)
	}
	return nil
}

// SessionID returns the ID of the current session in the format that the store's own tools use, or "" if
// there is no session.
func (c *Client) SessionID() string {
	if s := c.sessions.live(); s != nil {
		return s.drv.ID()
	}
	return ""
}

// Close releases all of the client's holds, abandons its waits and ends its session. The context of each hold
// is canceled with a [*LostError] whose Reason is [LostClosed], and blocked calls return [ErrClosed]. Releases that
// continue in the background are completed first, so that observers do not report them as lost locks.
//
// Close returns an error if the backend does not confirm within CloseTimeout. Any remaining entries then
// expire with the session's TTL. Subsequent calls return the same result.
//
// Close first waits for each [Item.Ack], Return, Fail or Release that is in progress, even if its caller has stopped
// waiting, and for a [Once] that is storing results or sweeping. That can take another CloseTimeout. If an item's
// outcome is still unconfirmed then, Close returns [ErrUnavailable].
func (c *Client) Close() error { return c.closer.do(c.close) }

func (c *Client) close() error {
	flushCtx, cancel := context.WithTimeout(context.Background(), c.opts.CloseTimeout)
	defer cancel()
	err := c.onces.close(flushCtx)
	c.sweeper.close(flushCtx, c)
	close(c.closing)
	c.sessions.finishReleases(flushCtx)
	err = oneline.Join(err, c.closeWhenSettled(flushCtx))

	c.cancel(ErrClosed)
	err = oneline.Join(err, c.sessions.endSession())
	c.tasks.Stop()
	err = oneline.Join(err, c.reader.Close())
	if err != nil {
		return fmt.Errorf("close: %w", mapError(err))
	}
	return nil
}

// spawn runs f in a goroutine that Close waits for. If the client is closed, it returns false without running f.
func (c *Client) spawn(f func()) bool { return c.tasks.GoPooled(f) }

// runInline is like spawn, but runs f in the caller's goroutine.
func (c *Client) runInline(f func()) bool {
	if !c.tasks.Begin() {
		return false
	}
	defer c.tasks.End()
	f()
	return true
}

// session returns the session that the client's recipes share; see sessionSlot.session.
func (c *Client) session(ctx context.Context) (*session, error) { return c.sessions.session(ctx) }
