// Package leasetest is the conformance suite for lease store drivers. It tests a driver.Leaser against a real
// server, through the API of package recipes.
package leasetest

import (
	"context"
	"iter"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// A Server gives the suite access to a running backend. Its methods must register a cleanup for anything they
// start, and must fail the test on any error.
type Server interface {
	// Open returns a new client, which the suite closes.
	Open(t testing.TB, o Options) Client

	// URL returns the address that a child process passes to the OpenFunc given to Main. It returns "" if the
	// backend is reachable only from this process.
	URL() string

	// Link returns a connection to the backend that supports fault injection. One client uses it through
	// Options.Link. Link returns nil if the store does not use connections.
	Link(t testing.TB) Link

	// Restart stops the backend, waits until it is down, and starts it again with the same address and data.
	// It returns false if the store has no server.
	Restart(t testing.TB) bool
}

// Options describes a client that the suite needs.
type Options struct {
	TTL   time.Duration // the lease TTL
	Poll  time.Duration // see recipes.LeaseOptions; 0 selects the default
	Label string        // the owner's label
	Link  Link          // the link to connect through, or nil to connect directly
	Trace *recipes.Trace
}

// Lease converts the options to the form that drivers accept. A client without a Link gets long timeouts, so
// that it tolerates a busy machine.
func (o Options) Lease() recipes.LeaseOptions {
	lease := recipes.LeaseOptions{TTL: o.TTL, Poll: o.Poll}
	lease.Client.Owner.Label = o.Label
	lease.Client.Trace = o.Trace
	if o.Link == nil {
		lease.Client.ConnectTimeout, lease.Client.CloseTimeout = quiet.Timeout, quiet.Timeout
	}
	return lease
}

// A Link is a connection to the backend that supports fault injection.
type Link = recipetest.Link

// A Client is a [recipes.LeaseClient] or a [recipes.UnfencedClient].
type Client interface {
	Mutex(name string, opts *recipes.LeaseMutexOptions) (Mutex, error)
	Lock(ctx context.Context, name string) (recipes.Object, error)
	Objects(ctx context.Context, filter recipes.Filter) ([]recipes.Object, error)
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
	Break(ctx context.Context, name string, entry recipes.Entry) error
	BreakNow(ctx context.Context, name string, entry recipes.Entry) error
	Close() error
}

// A Mutex is a [recipes.LeaseMutex] or a [recipes.UnfencedMutex].
type Mutex interface {
	Lock(ctx context.Context) (Hold, error)
	TryLock(ctx context.Context) (Hold, error)
	Do(ctx context.Context, f func(ctx context.Context, hold Hold) error) error
}

// A Hold is a [recipes.Hold] or a [recipes.UnfencedHold].
type Hold interface {
	recipes.Held
	Name() string
	SessionID() string
	Publish(ctx context.Context, value any) error
}

// token returns the hold's fencing token, and whether it has one.
func token(h Hold) (uint64, bool) {
	fenced, ok := h.(interface{ Token() uint64 })
	if !ok {
		return 0, false
	}
	return fenced.Token(), true
}

// Fenced adapts a client with fencing tokens to the [Client] interface.
func Fenced(c *recipes.LeaseClient) Client {
	return client[*recipes.Hold, *recipes.LeaseMutex]{c, c.Mutex, detachtest.Attacher(c.AttachDetached)}
}

// Unfenced adapts a client without fencing tokens to the [Client] interface.
func Unfenced(c *recipes.UnfencedClient) Client {
	return client[*recipes.UnfencedHold, *recipes.UnfencedMutex]{c, c.Mutex, detachtest.Attacher(c.AttachDetached)}
}

// commonClient has the methods that fenced and unfenced clients share.
type commonClient interface {
	Lock(ctx context.Context, name string) (recipes.Object, error)
	Objects(ctx context.Context, filter recipes.Filter) ([]recipes.Object, error)
	Watch(ctx context.Context, filter recipes.Filter) iter.Seq2[recipes.Change, error]
	Break(ctx context.Context, name string, entry recipes.Entry) error
	BreakNow(ctx context.Context, name string, entry recipes.Entry) error
	Follow(ctx context.Context, from recipes.Position) iter.Seq2[recipes.Event, error]
	Ping(ctx context.Context) error
	detachtest.Client
	SetTargetTTL(ttl time.Duration)
}

// locker has the methods that fenced and unfenced mutexes share.
type locker[H Hold] interface {
	recipes.Locker[H]
	Do(ctx context.Context, f func(ctx context.Context, hold H) error) error
}

type client[H Hold, M locker[H]] struct {
	commonClient
	mutex  func(name string, opts *recipes.LeaseMutexOptions) (M, error)
	attach detachtest.AttachFunc
}

func (c client[H, M]) attacher() detachtest.AttachFunc { return c.attach }

func (c client[H, M]) Mutex(name string, opts *recipes.LeaseMutexOptions) (Mutex, error) {
	m, err := c.mutex(name, opts)
	if err != nil {
		return nil, err
	}
	return mutex[H]{m}, nil
}

type mutex[H Hold] struct{ locker locker[H] }

func (m mutex[H]) Lock(ctx context.Context) (Hold, error)    { return hold(m.locker.Lock(ctx)) }
func (m mutex[H]) TryLock(ctx context.Context) (Hold, error) { return hold(m.locker.TryLock(ctx)) }

func (m mutex[H]) Do(ctx context.Context, f func(ctx context.Context, hold Hold) error) error {
	return m.locker.Do(ctx, func(ctx context.Context, h H) error { return f(ctx, h) })
}

func hold[H Hold](h H, err error) (Hold, error) {
	if err != nil {
		return nil, err
	}
	return h, nil
}
