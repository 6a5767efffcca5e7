// Package lifetime manages the goroutines and in-flight calls of an object that can be closed.
package lifetime

import (
	"context"
	"sync"
	"time"
)

// idleTimeout is how long a pooled goroutine waits for more work before it exits.
const idleTimeout = time.Second

// A Group tracks running goroutines and calls. Unlike a sync.WaitGroup, it rejects new work after Close, so that its
// owner can wait for the remaining work. The zero value is ready to use. A Group is safe for concurrent use.
type Group struct {
	ctxOnce sync.Once
	ctx     context.Context
	cancel  context.CancelFunc

	mu      sync.Mutex
	running int
	idle    chan func()   // idle pooled goroutines receive from it; nil until GoPooled, and closed by Close
	done    chan struct{} // nil until Close; closed when all work has finished
}

// Context returns a context that Stop cancels.
func (g *Group) Context() context.Context {
	g.ctxOnce.Do(func() { g.ctx, g.cancel = context.WithCancel(context.Background()) })
	return g.ctx
}

// Go runs f in a goroutine. After Close it does nothing and returns false.
func (g *Group) Go(f func()) bool {
	if !g.Begin() {
		return false
	}
	go g.run(f)
	return true
}

// GoAlways is like Go, but also runs f after Close. It is for work that must not be skipped, such as cleanup. A pending
// Close or Stop waits for f if other work is still running, and a later one waits in any case.
func (g *Group) GoAlways(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done != nil && g.running == 0 {
		g.done = make(chan struct{})
	}
	g.running++
	go g.run(f)
}

// GoPooled is like Go, for short and frequent work. It reuses goroutines, which saves growing a new stack each time.
// Their number is unbounded.
func (g *Group) GoPooled(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done != nil {
		return false
	}
	if g.idle == nil {
		g.idle = make(chan func())
	}
	select {
	case g.idle <- f:
	default:
		g.running++
		go g.run(func() { g.serve(f) })
	}
	return true
}

func (g *Group) run(f func()) {
	f()
	g.End() // not deferred, so that a panic in f does not unblock the owner
}

// serve runs f, and then the work of GoPooled until it has been idle for too long or the group is closed.
func (g *Group) serve(f func()) {
	timeout := time.NewTimer(idleTimeout)
	defer timeout.Stop()
	for f != nil {
		f()
		timeout.Reset(idleTimeout)
		select {
		case f = <-g.idle:
		case <-timeout.C:
			return
		}
	}
}

// Begin registers a call, which must later call End. After Close it does nothing and returns false.
func (g *Group) Begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done != nil {
		return false
	}
	g.running++
	return true
}

// End marks a call that Begin registered as finished.
func (g *Group) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 && g.done != nil {
		close(g.done)
	}
}

// Close rejects new work and returns a channel that is closed when all work has finished. It is idempotent.
func (g *Group) Close() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.done == nil {
		g.done = make(chan struct{})
		if g.running == 0 {
			close(g.done)
		}
		if g.idle != nil {
			close(g.idle)
		}
	}
	return g.done
}

// Closed reports whether Close or Stop has been called.
func (g *Group) Closed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.done != nil
}

// Stop closes the group, cancels its context, and waits for all work to finish. It is idempotent.
func (g *Group) Stop() {
	done := g.Close()
	g.Context()
	g.cancel()
	<-done
}
