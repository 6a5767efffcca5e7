package lockapi

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// A backend holds what the requests for one Backend share.
type backend struct {
	Backend
	handler *Handler

	client   atomic.Pointer[recipes.Client] // nil until Open has succeeded
	opening  singleflight.Group
	limiters limiterCache
	ended    endedHolds
	failures failureLog
}

// connect returns the client, and opens it if necessary. Concurrent callers share one attempt.
func (b *backend) connect(ctx context.Context) (*recipes.Client, error) {
	if client := b.client.Load(); client != nil {
		return client, nil
	}
	select {
	case result := <-b.opening.DoChan("", func() (any, error) { return nil, b.open() }):
		return b.client.Load(), result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *backend) open() error {
	if b.client.Load() != nil {
		return nil
	}
	if !b.handler.active.Begin() {
		return errStopping
	}
	defer b.handler.active.End()
	ctx, cancel := context.WithTimeout(b.handler.stopping, requestTimeout)
	defer cancel()
	client, err := b.Open(ctx)
	switch {
	case err != nil: // even an invalid URL is not the caller's mistake, and another replica may work
		return errdetail.Errorf(recipes.ErrUnavailable, "%s", err.Error())
	case client == nil:
		return fmt.Errorf("the LockAPI function of backend %q returned no client", b.Name)
	}
	b.client.Store(client)
	return nil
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
