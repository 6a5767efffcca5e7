package lockapi

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// A backend holds what the requests for one Backend share.
type backend struct {
	Backend
	handler *Handler

	client   atomic.Pointer[recipes.Client] // nil until Open has succeeded
	opening  flight.Group[*recipes.Client]
	limiters limiterCache
	ended    endedHolds
	failures failureLog
}

// connect returns the client, and opens it if necessary. Concurrent callers share one attempt.
func (b *backend) connect(ctx context.Context) (*recipes.Client, error) {
	if client := b.client.Load(); client != nil {
		return client, nil
	}
	return flight.Any(&b.opening, flight.Request[*recipes.Client]{
		Do: b.open, Owner: &b.handler.active, ErrClosed: errStopping,
		Cached: func() (*recipes.Client, bool) {
			client := b.client.Load()
			return client, client != nil
		},
	}).Wait(ctx)
}

func (b *backend) open() (*recipes.Client, error) {
	ctx, cancel := context.WithTimeout(b.handler.stopping, requestTimeout)
	defer cancel()
	client, err := b.Open(ctx)
	switch {
	case err != nil: // even an invalid URL is not the caller's mistake, and another replica may work
		return nil, errdetail.Errorf(recipes.ErrUnavailable, "%s", err.Error())
	case client == nil:
		return nil, fmt.Errorf("the LockAPI function of backend %q returned no client", b.Name)
	}
	b.client.Store(client)
	return client, nil
}

// close returns the limiters' unspent tokens, and closes the client. No request may be active.
func (b *backend) close() {
	client := b.client.Load()
	if client == nil {
		return
	}
	b.closeLimiters()
	if err := client.Close(); err != nil {
		b.warn(err)
	}
}

func (b *backend) warn(err error) {
	b.handler.config.Warn(fmt.Sprintf("lock API: %s: %v", b.Name, err))
}
