// Package hookstore lets a test intercept each request to an in-memory store. A test of a race stops the request that
// precedes a guard, changes the state, and lets the request continue. A test of error handling fails one request at a time.
package hookstore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
)

// A Request describes a call of a driver method.
type Request struct {
	Method string // such as "Enter"
	Space  string // empty for the requests that concern a session or a lease
	N      int    // counts the requests with this method and space since the last call of Intercept, from 1
}

func (r Request) String() string { return fmt.Sprintf("%s %s #%d", r.Method, r.Space, r.N) }

// A Hook decides the outcome of a request. It calls apply to pass the request to the store, and returns the error that
// the client sees. Hooks run concurrently.
type Hook func(ctx context.Context, apply func() error) error

// Fail returns a hook that rejects the request.
func Fail(err error) Hook { return func(context.Context, func() error) error { return err } }

// LoseReply returns a hook that applies the request, and then returns err.
func LoseReply(err error) Hook {
	return func(_ context.Context, apply func() error) error {
		_ = apply()
		return err
	}
}

// Hang is a hook that drops the request.
func Hang(ctx context.Context, _ func() error) error {
	<-ctx.Done()
	return ctx.Err()
}

// Before returns a hook that calls f before the request reaches the store.
func Before(f func()) Hook {
	return func(_ context.Context, apply func() error) error {
		f()
		return apply()
	}
}

// After returns a hook that calls f before the reply reaches the client.
func After(f func()) Hook {
	return func(_ context.Context, apply func() error) error {
		defer f()
		return apply()
	}
}

// Hooks intercepts the requests to a store. The zero value passes all of them on. It is safe for concurrent use.
type Hooks struct {
	mu       sync.Mutex
	hookFor  func(Request) Hook
	requests []Request
	counts   map[Request]int // the keys have no N
}

// Intercept replaces the hooks, and restarts the numbering of requests. hookFor and its results may be nil.
func (h *Hooks) Intercept(hookFor func(Request) Hook) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hookFor, h.requests, h.counts = hookFor, nil, nil
}

// Once intercepts only the next request with the given method and space. A cleanup fails the test if there was none.
func (h *Hooks) Once(t testing.TB, method, space string, hook Hook) {
	fired := make(chan struct{})
	h.Intercept(func(r Request) Hook {
		if r != (Request{method, space, 1}) {
			return nil
		}
		close(fired)
		return hook
	})
	t.Cleanup(func() {
		select {
		case <-fired:
		default:
			t.Errorf("the client sent no request %s %s", method, space)
		}
	})
}

// Always intercepts every request with the given method and space.
func (h *Hooks) Always(method, space string, hook Hook) {
	h.Intercept(func(r Request) Hook {
		if r.Method != method || r.Space != space {
			return nil
		}
		return hook
	})
}

// Requests returns the requests since the last call of Intercept.
func (h *Hooks) Requests() []Request {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.requests)
}

// Sent returns the number of those requests that have the given method and space.
func (h *Hooks) Sent(method, space string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[Request{Method: method, Space: space}]
}

// do sends a request through its hook.
func (h *Hooks) do(ctx context.Context, method, space string, apply func() error) error {
	h.mu.Lock()
	if h.counts == nil {
		h.counts = map[Request]int{}
	}
	r := Request{Method: method, Space: space}
	h.counts[r]++
	r.N = h.counts[r]
	h.requests = append(h.requests, r)
	hookFor := h.hookFor
	h.mu.Unlock()
	if hookFor != nil {
		if hook := hookFor(r); hook != nil {
			return hook(ctx, apply)
		}
	}
	return apply()
}

// call is like do, for a request that has a result. The result is zero after an error.
func call[T any](ctx context.Context, h *Hooks, method, space string, apply func() (T, error)) (none T, _ error) {
	var result T
	if err := h.do(ctx, method, space, func() (err error) {
		result, err = apply()
		return err
	}); err != nil {
		return none, err
	}
	return result, nil
}
