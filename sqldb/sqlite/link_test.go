package sqlite_test

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A link implements recipetest.Link for a store without a network. It applies its faults to whole operations.
type link struct {
	mu                sync.Mutex
	requests, replies bool          // stalled
	resumed           chan struct{} // closed by Resume
	cut               chan struct{} // closed by Cut
	loseReply         bool
	inFlight          sync.WaitGroup
}

var errCut = errors.New("the link was cut")

func newLink() *link { return &link{resumed: make(chan struct{}), cut: make(chan struct{})} }

func (l *link) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *link) StallRequests() { l.set(func() { l.requests = true }) }
func (l *link) StallReplies()  { l.set(func() { l.replies = true }) }
func (l *link) StallBoth()     { l.set(func() { l.requests, l.replies = true, true }) }
func (l *link) LoseReply()     { l.set(func() { l.loseReply = true }) }

func (l *link) Resume() {
	l.set(func() {
		close(l.resumed)
		l.requests, l.replies, l.resumed = false, false, make(chan struct{})
	})
}

func (l *link) Cut() {
	l.set(func() {
		close(l.cut)
		l.cut = make(chan struct{})
	})
}

// close drops the stalled requests. The link's clients must be closed.
func (l *link) close() {
	l.Cut()
	l.inFlight.Wait()
}

// pass blocks while a direction is stalled, and reports false if the link was cut.
func (l *link) pass(stalled *bool, cut <-chan struct{}) bool {
	for {
		var blocked bool
		var resumed <-chan struct{}
		l.set(func() { blocked, resumed = *stalled, l.resumed })
		select {
		case <-cut:
			return false
		default:
		}
		if !blocked {
			return true
		}
		select {
		case <-resumed:
		case <-cut:
		}
	}
}

// intercept is a txtest.Interceptor. As on a network, a stalled request is still executed after its caller has given up.
func (l *link) intercept(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
	type reply struct {
		value any
		err   error
	}
	var cut <-chan struct{}
	var lose bool
	l.set(func() {
		cut = l.cut
		if op != "ReadInbox" && op != "Probe" && op != "Changes" && op != "Prune" { // a poll would use up the fault
			lose, l.loseReply = l.loseReply, false
		}
	})
	replied := make(chan reply, 1)
	l.inFlight.Go(func() {
		r := reply{err: errCut}
		if l.pass(&l.requests, cut) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
			defer cancel()
			if value, err := send(ctx); !lose && l.pass(&l.replies, cut) {
				r = reply{value, err}
			}
		}
		replied <- r
	})
	select {
	case r := <-replied:
		return r.value, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// wrap routes a backend's requests through the link.
func (l *link) wrap(b txstore.Backend) txstore.Backend {
	b.Ops, b.Leaser = txtest.Intercept(b.Ops, l.intercept), linkedLeaser{b.Leaser, b.Leaser.(driver.Pooled), l}
	return b
}

type linkedLeaser struct {
	driver.Leaser
	driver.Pooled
	link *link
}

func (l linkedLeaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	reply, err := l.link.intercept(ctx, "Acquire", true, func(ctx context.Context) (any, error) { return l.Leaser.Acquire(ctx, want, ttl) })
	got, _ := reply.(driver.Lease)
	return got, err
}

func (l linkedLeaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	_, err := l.link.intercept(ctx, "Renew", true, func(ctx context.Context) (any, error) { return nil, l.Leaser.Renew(ctx, lease, ttl) })
	return err
}

func (l linkedLeaser) Release(ctx context.Context, lease driver.Lease) error {
	_, err := l.link.intercept(ctx, "Release", true, func(ctx context.Context) (any, error) { return nil, l.Leaser.Release(ctx, lease) })
	return err
}

func (l linkedLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	reply, err := l.link.intercept(ctx, "List", false, func(ctx context.Context) (any, error) { return l.Leaser.List(ctx, scope) })
	leases, _ := reply.([]driver.Lease)
	return leases, err
}
