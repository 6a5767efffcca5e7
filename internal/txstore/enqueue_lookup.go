package txstore

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// lookupWait is how long after the start of a lookup its callers stop waiting. PoolExhausted cannot see the limits of a
	// pooler or of a pgxpool.
	lookupWait = time.Second
	// lookupTimeout includes the wait for a connection.
	lookupTimeout = 30 * time.Second
)

// A lookup caches a value that the client reads through its own connections on behalf of a transaction. That transaction may
// hold the last connection, so the read runs in the background, and a late result serves later transactions.
type lookup[T any] struct {
	mu      sync.Mutex
	value   T
	running *lookupRun // nil if no read is in progress
}

type lookupRun struct {
	waitUntil time.Time
	done      chan struct{}
	err       error // set before done is closed
}

// last returns the result of the last successful read, or the zero value.
func (l *lookup[T]) last() T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value
}

// refresh starts or joins a read. If that does not finish in time, refresh returns the last value, and fresh is false.
func (l *lookup[T]) refresh(ctx context.Context, e *enqueuer, read func(context.Context) (T, error)) (value T, fresh bool, err error) {
	run := l.start(e, read)
	if run == nil {
		return value, false, driver.ErrClosed
	}
	select {
	case <-run.done:
		return l.last(), true, run.err
	case <-time.After(time.Until(run.waitUntil)):
		return l.last(), false, nil
	case <-ctx.Done():
		return value, false, ctx.Err()
	}
}

// start returns the read in progress, or nil if the Store is closed.
func (l *lookup[T]) start(e *enqueuer, read func(context.Context) (T, error)) *lookupRun {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.running != nil {
		return l.running
	}
	run := &lookupRun{done: make(chan struct{})}
	if !e.ops.PoolExhausted() {
		run.waitUntil = time.Now().Add(lookupWait)
	}
	if e.store.tasks.Go(func() {
		defer close(run.done)
		ctx, cancel := context.WithTimeout(e.store.tasks.Context(), lookupTimeout)
		defer cancel()
		value, err := read(ctx)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.running, run.err = nil, err; err == nil {
			l.value = value
		}
	}) {
		l.running = run
	}
	return l.running
}
