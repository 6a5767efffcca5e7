package txtest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
)

// An OpsLink implements recipetest.Link for a store without a network. It applies its faults to whole operations.
type OpsLink struct {
	mu                sync.Mutex
	requests, replies bool          // stalled
	resumed           chan struct{} // closed by Resume
	cut               chan struct{} // closed by Cut
	loseReply         bool
	inFlight          sync.WaitGroup
}

var errCut = errors.New("the link was cut")

// NewOpsLink returns a healthy link. A cleanup drops its stalled requests, after its clients have been closed.
func NewOpsLink(t testing.TB) *OpsLink {
	l := &OpsLink{resumed: make(chan struct{}), cut: make(chan struct{})}
	t.Cleanup(func() {
		l.Cut()
		l.inFlight.Wait()
	})
	return l
}

func (l *OpsLink) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// StallRequests implements recipetest.Link.
func (l *OpsLink) StallRequests() { l.set(func() { l.requests = true }) }

// StallReplies implements recipetest.Link.
func (l *OpsLink) StallReplies() { l.set(func() { l.replies = true }) }

// StallBoth implements recipetest.Link.
func (l *OpsLink) StallBoth() { l.set(func() { l.requests, l.replies = true, true }) }

// LoseReply implements recipetest.Link.
func (l *OpsLink) LoseReply() { l.set(func() { l.loseReply = true }) }

// Resume implements recipetest.Link.
func (l *OpsLink) Resume() {
	l.set(func() {
		close(l.resumed)
		l.requests, l.replies, l.resumed = false, false, make(chan struct{})
	})
}

// Cut implements recipetest.Link.
func (l *OpsLink) Cut() {
	l.set(func() {
		close(l.cut)
		l.cut = make(chan struct{})
	})
}

// pass blocks while a direction is stalled, and reports false if the link was cut.
func (l *OpsLink) pass(stalled *bool, cut <-chan struct{}) bool {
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

// intercept is an Interceptor. As on a network, a stalled request is still executed after its caller has given up.
func (l *OpsLink) intercept(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
	type reply struct {
		value any
		err   error
	}
	var cut <-chan struct{}
	var lose bool
	l.set(func() {
		cut = l.cut
		if op != "ReadInbox" && op != "Probe" && op != "Changes" && op != "PeekItems" && op != "Prune" { // a poll would use up the fault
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

// Wrap routes a backend's requests through the link. Hints bypass it.
func (l *OpsLink) Wrap(b txstore.Backend) txstore.Backend {
	b.Ops, b.Leaser = Intercept(b.Ops, l.intercept), InterceptLeases(b.Leaser, l.intercept)
	return b
}
