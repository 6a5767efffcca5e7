package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// RequestTimeout limits how long a command waits for a single response. For a backend, use [Conn.Timeout], which is
// longer on stores that fail over slowly.
const RequestTimeout = 5 * time.Second

// A Client has the methods that the clients of all stores share. It is a *recipes.Client, a *recipes.LeaseClient or a
// *recipes.UnfencedClient.
type Client interface {
	Engine() string
	Owner() recipes.Owner
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	Objects(ctx context.Context, filter recipes.Filter) ([]recipes.Object, error)
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
	Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error]
	FindDetached(ctx context.Context, id string, names ...string) (recipes.DetachedHold, error)
	CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error)
	AcquireAnyDetached(ctx context.Context, names []string, d time.Duration, opts *recipes.DetachedOptions) (recipes.DetachedHold, error)
	RenewDetached(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.DetachedHold, error)
	ReleaseDetached(ctx context.Context, key recipes.HoldKey) (released bool, err error)
	io.Closer
}

// Options configure a connection. Zero values select the setting in the URL, or the driver's default.
type Options struct {
	Require  Feature // features without which the command cannot run
	Flags    Feature // features that the command's flags and arguments select
	TTL      parse.TTL
	Owner    recipes.Owner
	NoCreate bool // fail instead of creating missing tables or a database file
	// AllowMissing, with NoCreate, treats missing tables or a missing database file as empty, and logs a note.
	AllowMissing bool
	// LeasesOnly selects the lease client of a database, for a command that is about a plain lease.
	LeasesOnly bool
	// MaxConns limits the pool of a SQL database; see sqldb.Options.
	MaxConns int
	// RenewalsPerTTL defaults to the constant of that name.
	RenewalsPerTTL int
	// RetryFor is how long ConnectWith and OpenRetrying keep trying to reach the backend. By default, they try once.
	RetryFor time.Duration
	// Trace receives the client's events, if it is not nil.
	Trace *recipes.Trace

	warn  func(problem string)
	trace *recipes.Trace
}

// A Conn is a connection to a backend.
type Conn struct {
	Backend Backend // has the features of Client
	Client  Client
	// Recipes is the same client if Backend supports Recipes, and otherwise nil. See also [ConnectReader].
	Recipes *recipes.Client

	monitor *monitor
	redial  func(context.Context) (*Conn, error) // nil unless a database had no tables

	ctx         context.Context // the context that ConnectWith returned
	stop        func()          // releases ctx
	connectTime time.Duration   // how long ConnectWith took to connect
}

// Connect calls ConnectWith for a command that uses Conn.Recipes.
func Connect(ctx context.Context, env *cmdutil.Env, policy TimeoutPolicy) (context.Context, *Conn, error) {
	return ConnectWith(ctx, env, policy, Options{Require: Recipes})
}

// ConnectReader is like Connect, for a command that only reads. It creates nothing. If a database has no tables for
// recipes, Conn.Recipes is a client of an empty backend.
func ConnectReader(ctx context.Context, env *cmdutil.Env, policy TimeoutPolicy) (context.Context, *Conn, error) {
	return ConnectWith(ctx, env, policy, Options{Require: Recipes, NoCreate: true, AllowMissing: true})
}

// A Connector is [Connect] or [ConnectReader].
type Connector func(ctx context.Context, env *cmdutil.Env, policy TimeoutPolicy) (context.Context, *Conn, error)

// ConnectAny calls ConnectWith for a command that works with existing locks on any store.
func ConnectAny(ctx context.Context, env *cmdutil.Env, policy TimeoutPolicy) (context.Context, *Conn, error) {
	return ConnectWith(ctx, env, policy, Options{NoCreate: true, AllowMissing: true})
}

// ConnectWith connects a command to the backend that the user selected. The returned context is canceled by a signal
// or by the timeout policy. The command uses it for all requests, and defers [Conn.Close].
func ConnectWith(ctx context.Context, env *cmdutil.Env, policy TimeoutPolicy, o Options) (context.Context, *Conn, error) {
	b, err := One(env)
	if err != nil {
		return nil, nil, err
	}
	if env.Destructive {
		b.announce(env)
	}
	ctx, cancel := interrupt.Context(ctx)
	start, connected := time.Now(), b.noteIfSlow(ctx, slowAfter)
	c, err := b.OpenRetrying(ctx, env, o)
	connected()
	if err != nil {
		defer cancel()
		return nil, nil, interrupt.Cause(ctx, err)
	}
	c.connectTime = time.Since(start)
	ctx, stop := policy(ctx, c)
	c.ctx, c.stop = ctx, func() { stop(); cancel() }
	if env.Idempotent {
		if err := c.awaitReplicas(ctx); err != nil {
			c.Close(&err)
			return nil, nil, err
		}
	}
	return ctx, c, nil
}

// awaitReplicas commits a write, which makes all earlier ones durable. Otherwise, a command that is repeated after a timeout
// could find nothing left to do, and succeed although a failover would undo its first attempt.
func (c *Conn) awaitReplicas(ctx context.Context) error {
	if d := c.Backend.Store.database; d == nil || !d.syncReplicas {
		return nil
	}
	// The command reports other errors itself, and may be able to free space without a session.
	if err := c.OpenSession(ctx); errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, driver.ErrRefused) {
		return err
	}
	return nil
}

// Close closes a connection from [ConnectWith], and updates the command's error. It replaces a failure with its
// underlying cause, such as a signal, and reports an error from closing only if the command succeeded.
func (c *Conn) Close(err *error) {
	defer c.stop()
	*err = c.withConnectTime(interrupt.Cause(c.ctx, cmp.Or(*err, c.Client.Close())))
}

// Timeout returns how long to wait for a response before reporting the backend as unavailable. It outlasts a failover
// with the store's default settings.
func (c *Conn) Timeout() time.Duration { return max(RequestTimeout, c.Backend.Store.timeout) }

// OpenSession opens the client's session, unless it is already open or the store has no sessions.
func (c *Conn) OpenSession(ctx context.Context) error {
	if c.Recipes == nil {
		return nil
	}
	return c.Recipes.Connect(ctx)
}

// PrefetchFreezes starts the read that a client's first lock needs, so that it overlaps with opening the session. On a
// database, that would take a second connection.
func (c *Conn) PrefetchFreezes(ctx context.Context) {
	if c.Recipes != nil && c.Backend.Store.database == nil {
		ctx, cancel := context.WithCancel(ctx)
		cancel() // the read continues in the background
		_, _ = c.Recipes.Frozen(ctx, recipes.KindLock, "")
	}
}

// SessionID returns the ID of the client's session, or "" if it has none.
func (c *Conn) SessionID() string {
	if c.Recipes == nil {
		return ""
	}
	return c.Recipes.SessionID()
}

// A TimeoutPolicy derives the context in which a command uses a connection. The caller must call stop when it is done.
type TimeoutPolicy func(ctx context.Context, c *Conn) (bounded context.Context, stop func())

// NoTimeout is the policy for commands that wait or watch.
func NoTimeout(ctx context.Context, _ *Conn) (context.Context, func()) { return ctx, func() {} }

// ShortTimeout is the policy for commands that need only a few small requests. It allows [Conn.Timeout] in total.
func ShortTimeout(ctx context.Context, c *Conn) (context.Context, func()) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	finished := c.Backend.noteIfSlow(ctx, slowAfter)
	return ctx, func() {
		cancel()
		finished()
	}
}

// WhileResponsive is the policy for commands that may read a lot of data. It probes the backend periodically, and
// cancels the context with the probe's error if the backend does not respond.
func WhileResponsive(ctx context.Context, c *Conn) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := cmdutil.Go(ctx, func(ctx context.Context) {
		for retry.Sleep(ctx, RequestTimeout) == nil {
			probe, done := context.WithTimeout(ctx, c.Timeout())
			answered := c.Backend.noteIfSlow(probe, slowAfter-RequestTimeout)
			_, err := c.Client.Inspect(probe, "lockctl")
			answered()
			done()
			if errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
				cancel(WithoutProbe(err))
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		stop()
	}
}

// WithoutProbe removes the operation and the lock's name from the error of an internal request that met an outage. The result
// matches the same errors. A denial keeps the name, which the user may need for a permission.
func WithoutProbe(err error) error {
	if lost, ok := errors.AsType[*recipes.LostError](err); ok {
		return cmdutil.WithMessage(err, lost.Reason.String())
	}
	if detail := errdetail.Of(err, recipes.ErrUnavailable); detail != nil {
		return cmdutil.WithMessage(err, fmt.Sprintf("%v: %v", recipes.ErrUnavailable, detail))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return cmdutil.WithMessage(err, fmt.Sprintf("%v: no reply", recipes.ErrUnavailable))
	}
	return err
}
