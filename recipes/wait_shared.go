package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/recipes/driver"
)

// sharedReads lets a client's waiters share the reads that observe their waits, so that the load on the store does not
// grow with the number of goroutines.
type sharedReads struct {
	locks     flight.Group[Object]
	holdTimes flight.Group[[]time.Duration]
	graphs    flight.Group[*waitGraph]
	deadlocks flight.Group[[]Deadlock]
	listings  flight.Group[[]driver.Entry] // by driver.Scope, or by name for the first entry of a lock's queue
	waiters   flight.Group[driver.Entry]   // not a read, but the creation of a detached waiter
}

// sharedRequest returns a request that c runs in the background, for at most ConnectTimeout. Several callers may be
// waiting for it, so it uses none of their contexts.
func sharedRequest[T any](c *Client, key any, do func(context.Context) (T, error)) flight.Request[T] {
	return flight.Request[T]{Key: key, Owner: &c.tasks, ErrClosed: ErrClosed, Do: func() (T, error) {
		ctx, cancel := context.WithTimeout(c.ctx, c.opts.ConnectTimeout)
		defer cancel()
		return do(ctx)
	}}
}

// readRecent returns the result of a call of read that is in flight or ended less than maxAge ago, or else of a new one.
func readRecent[T any](ctx context.Context, c *Client, g *flight.Group[T], key string, maxAge time.Duration, read func(context.Context) (T, error)) (T, error) {
	return flight.Recent(g, sharedRequest(c, key, read), maxAge).Wait(ctx)
}
