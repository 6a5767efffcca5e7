package txstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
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
	reads flight.Group[T]

	mu        sync.Mutex
	value     T
	latest    *flight.Call[T]
	waitUntil time.Time // when the callers of latest stop waiting
}

// last returns the result of the last successful read, or the zero value.
func (l *lookup[T]) last() T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value
}

// refresh starts or joins a read. If that does not finish in time, refresh returns the last value, and fresh is false.
func (l *lookup[T]) refresh(ctx context.Context, e *enqueuer, read func(context.Context) (T, error)) (value T, fresh bool, err error) {
	call, waitUntil := l.join(e, read)
	waiting, cancel := context.WithDeadline(ctx, waitUntil)
	defer cancel()
	value, err = call.Wait(waiting)
	if errors.Is(err, context.DeadlineExceeded) && waiting.Err() != nil && ctx.Err() == nil {
		return l.last(), false, nil
	}
	return value, err == nil, err
}

// join returns the read in progress or a new one, and the time until which all of its callers wait.
func (l *lookup[T]) join(e *enqueuer, read func(context.Context) (T, error)) (_ *flight.Call[T], waitUntil time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !e.ops.PoolExhausted() { // checked first, because the read itself may take the last connection
		waitUntil = time.Now().Add(lookupWait)
	}
	tasks := &e.store.tasks
	call := flight.Any(&l.reads, flight.Request[T]{Owner: tasks, ErrClosed: driver.ErrClosed, Do: func() (T, error) {
		ctx, cancel := context.WithTimeout(tasks.Context(), lookupTimeout)
		defer cancel()
		value, err := read(ctx)
		if err == nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.value = value
		}
		return value, err
	}})
	if call != l.latest {
		l.latest, l.waitUntil = call, waitUntil
	}
	return call, l.waitUntil
}
