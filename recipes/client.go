package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultConnectTimeout = 5 * time.Second
	defaultCloseTimeout   = 5 * time.Second
	defaultBreakGrace     = 2 * time.Second
)

// ClientOptions are what every engine's client has in common. A nil
// *ClientOptions means all defaults.
type ClientOptions struct {
	// Owner is how this client presents itself in the queues. Fields that are
	// empty default to those of Self.
	Owner Owner
	// ConnectTimeout bounds the opening of a session, whatever the caller's
	// context allows. Defaults to 5 s.
	ConnectTimeout time.Duration
	// CloseTimeout bounds Close, and what has to be finished after a caller's context has
	// ended, such as the release by Do. Defaults to 5 s.
	CloseTimeout time.Duration
	// BreakGrace is for how long Break lets a holder end its work and leave by
	// itself, before Break removes its entry. Defaults to 2 s.
	BreakGrace time.Duration
	// Trace is told of what the client does. Defaults to nil: nobody is, which costs nothing.
	Trace *Trace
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
	opts.Owner = opts.Owner.readable()
	if opts.ConnectTimeout == 0 {
		opts.ConnectTimeout = defaultConnectTimeout
	}
	if opts.CloseTimeout == 0 {
		opts.CloseTimeout = defaultCloseTimeout
	}
	if opts.BreakGrace == 0 {
		opts.BreakGrace = defaultBreakGrace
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

// A Client makes recipes on one service. It has one session there, opened when
// first needed, shared by everything made from the client, and renewed until
// the client is closed. When the session is lost, every hold of the client is
// lost with it, and the next call that needs one opens a new session.
//
// Make one with the Open or Dial function of an engine, one per process and
// service. All methods may be called at the same time.
type Client struct {
	view  view
	store driver.Store // nil over a store of leases, which has no sessions and registers
	opts  ClientOptions
	style lockStyle // of locks without options

	ctx  context.Context // ends with Close
	stop context.CancelCauseFunc
	wg   sync.WaitGroup // every goroutine of the client
	pool *lifetime.Pool

	mu         sync.Mutex
	closed     bool
	current    *session
	connecting *connection

	closeOnce sync.Once
	closeErr  error
}

// A view is what all stores show of what is in them.
type view interface {
	Engine() string
	List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error)
	Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error
	Close() error
}

// connection is an opening of a session that several callers wait for.
type connection struct {
	done    chan struct{} // closed when session and err are set
	session *session
	err     error
}

// NewClient is for authors of engines; others call an engine's Open or Dial. It makes a client
// over the engine's store, and closes the store when it is closed. It sends nothing.
// A nil opts means all defaults. It returns ErrInvalid for options that are out
// of range.
func NewClient(store driver.Store, opts *ClientOptions) (*Client, error) {
	if opts != nil {
		store = tracedStore(store, opts.Trace)
	}
	c, err := newClient(store, opts)
	if err != nil {
		return nil, err
	}
	c.store = store
	return c, nil
}

func newClient(view view, opts *ClientOptions) (*Client, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &Client{view: view, opts: o}
	c.style = lockStyle{owner: o.Owner, plain: newTemplate(KindMutex, "", o.Owner)}
	c.ctx, c.stop = context.WithCancelCause(context.Background())
	c.pool = lifetime.NewPool(&c.wg, c.ctx.Done())
	return c, nil
}

// fault is what was wrong with a request that the end of the client may have interrupted.
func (c *Client) fault(err error) error {
	if err != nil && c.ctx.Err() != nil && !errors.Is(err, driver.ErrClosed) {
		return fmt.Errorf("%w: %w", ErrClosed, fault(err))
	}
	return fault(err)
}

// Engine is the name of the service: "etcd", "zookeeper" or "memory".
func (c *Client) Engine() string { return c.view.Engine() }

// Owner is how this client presents itself in the queues.
func (c *Client) Owner() Owner { return c.opts.Owner }

// Trace is that of the ClientOptions, or nil. It is for recipes outside this package.
func (c *Client) Trace() *Trace { return c.opts.Trace }

// Connect opens the client's session if there is none. Nobody has to call it: what needs a session
// opens one. It is for who wants to know early whether the service grants one. It returns
// ErrUnavailable, also when ctx ends first, ErrDenied or ErrClosed.
func (c *Client) Connect(ctx context.Context) error {
	_, err := c.session(ctx)
	return err
}

// Ping asks the service for something small, and returns nil if it has answered: for health checks. It opens no
// session. A service that has lost its majority does not answer, for which it waits no longer than ConnectTimeout. Errors are
// ErrUnavailable, ErrDenied and ErrClosed.
func (c *Client) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.opts.ConnectTimeout)
	defer cancel()
	_, err := c.list(ctx, driver.Scope{Space: driver.SpaceLock, Name: "ping", First: true})
	if err != nil {
		return fmt.Errorf("ping %s: %w", c.Engine(), err)
	}
	return nil
}

// SessionID is the id of the present session as the service's own tools show
// it, or "" while there is none.
func (c *Client) SessionID() string {
	if s := c.present(); s != nil {
		return s.drv.ID()
	}
	return ""
}

// present is the present session, or nil.
func (c *Client) present() *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || c.current.over() {
		return nil
	}
	return c.current
}

// Close gives up everything the client holds and waits for, and ends its
// session. Contexts of holds end with a LostError whose reason is LostClosed,
// waiting calls return ErrClosed. It returns an error, within CloseTimeout, if
// the service did not confirm; what is left then goes when the session's TTL has
// passed. Further calls return the same.
func (c *Client) Close() error {
	c.closeOnce.Do(func() { c.closeErr = c.close() })
	return c.closeErr
}

func (c *Client) close() error {
	c.mu.Lock()
	c.closed = true
	current := c.current
	c.mu.Unlock()

	c.stop(ErrClosed)
	var err error
	if current != nil {
		current.lose(&LostError{Reason: LostClosed})
		err = <-current.closed
	}
	c.wg.Wait()
	if closeErr := c.view.Close(); closeErr != nil {
		err = oneline.Join(err, closeErr)
	}
	if err != nil {
		return fmt.Errorf("close: %w", fault(err))
	}
	return nil
}

// start runs f in a goroutine that Close waits for. It reports false, and runs
// nothing, when the client is closed.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.pool.Go(f)
	return true
}

// run is start in the goroutine of the caller.
func (c *Client) run(f func()) bool {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return false
	}
	c.wg.Add(1)
	c.mu.Unlock()
	defer c.wg.Done()
	f()
	return true
}

// session returns the live session, opening one if there is none. Its errors
// are this package's.
func (c *Client) session(ctx context.Context) (*session, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	if c.current != nil && !c.current.over() {
		defer c.mu.Unlock()
		return c.current, nil
	}
	conn := c.connecting
	if conn == nil {
		conn = &connection{done: make(chan struct{})}
		c.connecting = conn
		c.wg.Go(func() { c.connect(conn) })
	}
	c.mu.Unlock()

	select {
	case <-conn.done:
		return conn.session, conn.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: gave up waiting for a session to open: %w", ErrUnavailable, ctx.Err())
	}
}

// connect opens a session on behalf of all who wait for it, and so under no
// caller's context.
func (c *Client) connect(conn *connection) {
	defer close(conn.done)
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.ConnectTimeout)
	defer cancel()
	start := time.Now()
	drv, err := c.store.Connect(ctx)
	if err == nil && time.Since(start) > drv.TTL()/renewPart { // the deadline counts from then
		if again := time.Now(); drv.Renew(ctx) == nil {
			start = again
		}
	}

	if err == nil {
		c.opts.Trace.opened(c, drv, start)
	}
	c.mu.Lock()
	c.connecting = nil
	closed := c.closed
	if err == nil {
		conn.session = newSession(c, drv, drv, start)
		if !closed {
			c.current = conn.session
		}
	}
	c.mu.Unlock()
	switch {
	case closed && err == nil:
		conn.session.lose(&LostError{Reason: LostClosed})
		conn.session, conn.err = nil, ErrClosed
	case closed:
		conn.err = ErrClosed
	case err != nil:
		conn.err = fmt.Errorf("open session: %w", fault(err))
	}
}
