// Package flight lets concurrent callers share a request, so that the load on a store does not grow with their number.
//
// The callers of a [Group] differ in which results they may use, and there is one function for each rule: [Any], [Recent] and
// [Fresh]. They are not methods, because every package that can reach a Group would compile those again.
package flight

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

// A Request describes the call that a caller starts if it cannot share another.
type Request[T any] struct {
	// Key identifies the requests of a Group that can share a call. It must be comparable, and may be nil.
	Key any
	// Do performs the call. Other callers depend on it, so it must end even if they never cancel.
	Do func() (T, error)
	// Cached optionally returns a value that makes the call unnecessary. It sees whatever the finished calls have stored.
	// It must not use the Group.
	Cached func() (T, bool)
	// Owner runs Do in the background. If it is nil, the caller runs Do.
	Owner *lifetime.Group
	// ErrClosed is the result if Owner is closed.
	ErrClosed error
}

// A Call is a request that is in flight or has finished.
type Call[T any] struct {
	done  chan struct{} // closed when value and err are set
	value T
	err   error

	// Guarded by Group.mu.
	finished time.Time // zero while the call is in flight
	next     *Call[T]  // a call that started after this one finished, for the callers that had to wait for that
}

// Done returns a channel that is closed when the call has finished.
func (c *Call[T]) Done() <-chan struct{} { return c.done }

// Result returns the result of a call that has finished.
func (c *Call[T]) Result() (T, error) { return c.value, c.err }

// Wait returns the result of the call, or ctx.Err() if ctx is done first. The call then continues.
func (c *Call[T]) Wait(ctx context.Context) (none T, _ error) {
	select {
	case <-c.done: // takes precedence
	default:
		select {
		case <-c.done:
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	return c.Result()
}

// A Group has at most one call in flight for each key. The zero value is ready to use. A Group is safe for concurrent use.
type Group[T any] struct {
	mu    sync.Mutex
	calls map[any]*Call[T] // in flight or recent
}

// Any returns the call that is in flight, or else a new one. Its result may predate the caller's own writes.
func Any[T any](g *Group[T], r Request[T]) *Call[T] { return Recent(g, r, 0) }

// Recent is like Any, but also shares a call that finished less than maxAge ago, even if it failed.
func Recent[T any](g *Group[T], r Request[T], maxAge time.Duration) *Call[T] {
	call, _ := join(g, r, maxAge, nil)
	return call
}

// Fresh is like Any followed by Wait, but uses only a call that started after Fresh was called, or r.Cached. The result
// therefore reflects every write that had finished by then. If an older call is in flight, Fresh waits for it, and all
// callers that did so share the next one.
func Fresh[T any](ctx context.Context, g *Group[T], r Request[T]) (none T, _ error) {
	call, older := join(g, r, 0, nil)
	if older {
		select {
		case <-call.done:
		case <-ctx.Done():
			return none, ctx.Err()
		}
		call, _ = join(g, r, 0, call)
	}
	return call.Wait(ctx)
}

// join returns a call for r, and whether another caller has started it. after is nil, or a call that has finished.
func join[T any](g *Group[T], r Request[T], maxAge time.Duration, after *Call[T]) (call *Call[T], shared bool) {
	g.mu.Lock()
	if r.Cached != nil {
		if value, ok := r.Cached(); ok {
			g.mu.Unlock()
			call = &Call[T]{done: make(chan struct{}), value: value}
			close(call.done)
			return call, false
		}
	}
	call, shared = g.calls[r.Key], true
	switch {
	case after != nil && after.next != nil:
		call = after.next
	case call == nil || !call.finished.IsZero() && time.Since(call.finished) >= maxAge:
		call, shared = &Call[T]{done: make(chan struct{})}, false
		if g.calls == nil {
			g.calls = map[any]*Call[T]{}
		}
		g.calls[r.Key] = call
	}
	if after != nil {
		after.next = call
	}
	g.mu.Unlock()
	if !shared {
		start(g, r, call, maxAge)
	}
	return call, shared
}

func start[T any](g *Group[T], r Request[T], call *Call[T], keep time.Duration) {
	run := func() {
		call.value, call.err = r.Do()
		finish(g, r.Key, call, keep)
	}
	if r.Owner == nil {
		run()
	} else if !r.Owner.GoPooled(run) {
		call.err = r.ErrClosed
		finish(g, r.Key, call, 0)
	}
}

func finish[T any](g *Group[T], key any, call *Call[T], keep time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	call.finished = time.Now()
	close(call.done)
	if keep == 0 {
		delete(g.calls, key)
		return
	}
	time.AfterFunc(keep, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.calls[key] == call {
			delete(g.calls, key)
		}
	})
}
