package recipes

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// sharedReads lets a client's waiters share the reads that observe their waits, so that the load on the store does not
// grow with the number of goroutines.
type sharedReads struct {
	locks     sharedRead[Object]
	holdTimes sharedRead[[]time.Duration]
	graphs    sharedRead[*waitGraph]
	deadlocks sharedRead[[]Deadlock]
	fronts    sharedRead[[]driver.Entry] // the first entry of a lock's queue
	waiters   sharedRead[driver.Entry]   // not a read, but the creation of a detached waiter
}

// A sharedRead holds the reads that are in flight or recent, by key.
type sharedRead[T any] struct {
	mu    sync.Mutex
	calls map[string]*sharedCall[T]
}

type sharedCall[T any] struct {
	done  chan struct{} // closed when value and err are set
	value T
	err   error
}

// do returns the result of a call of read that is in flight or ended less than maxAge ago, or else of a new one.
func (s *sharedRead[T]) do(ctx context.Context, c *Client, key string, maxAge time.Duration, read func(context.Context) (T, error)) (none T, _ error) {
	s.mu.Lock()
	call := s.calls[key]
	if call == nil {
		call = &sharedCall[T]{done: make(chan struct{})}
		if !c.spawn(func() { s.run(c, key, call, maxAge, read) }) {
			s.mu.Unlock()
			return none, ErrClosed
		}
		if s.calls == nil {
			s.calls = map[string]*sharedCall[T]{}
		}
		s.calls[key] = call
	}
	s.mu.Unlock()
	select {
	case <-call.done:
		return call.value, call.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func (s *sharedRead[T]) run(c *Client, key string, call *sharedCall[T], maxAge time.Duration, read func(context.Context) (T, error)) {
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.ConnectTimeout)
	call.value, call.err = read(ctx)
	cancel()
	close(call.done)
	time.AfterFunc(maxAge, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.calls, key)
	})
}
