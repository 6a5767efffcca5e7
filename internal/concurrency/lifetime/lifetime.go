// Package lifetime manages the goroutines and in-flight calls of an object that can be closed.
package lifetime

import "sync"

// A Group tracks running goroutines and calls. Unlike a sync.WaitGroup, it rejects new work after Close, so that its
// owner can wait for the remaining work. The zero value is ready to use. A Group is safe for concurrent use.
type Group struct {
	mu      sync.Mutex
	running int
	done    chan struct{} // nil until Close; closed when all work has finished
}

// Go runs f in a goroutine. After Close it does nothing and returns false.
func (g *Group) Go(f func()) bool {
	if !g.Begin() {
		return false
	}
	go func() {
		f()
		g.End() // not deferred, so that a panic in f does not unblock the owner
	}()
	return true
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
	if g.running--; g.running == 0 && g.done != nil {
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
	}
	return g.done
}
