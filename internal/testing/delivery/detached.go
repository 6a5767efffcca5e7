package delivery

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// A detachedHold adapts a detached hold to the oracle. Its owner may rely on it until it expires.
type detachedHold struct {
	client       *recipes.Client
	key          recipes.HoldKey
	firstExpires time.Time
	expires      atomic.Pointer[time.Time]
}

func (h *detachedHold) Context() context.Context { return context.Background() }
func (h *detachedHold) Deadline() time.Time      { return *h.expires.Load() }
func (h *detachedHold) Owner() recipes.Owner     { return recipes.Owner{} }
func (h *detachedHold) Token() uint64            { return h.key.Token() }

func (h *detachedHold) Unlock(ctx context.Context) error {
	_, err := h.client.ReleaseDetached(ctx, h.key)
	return err
}

// acquireDetached starts to acquire a detached hold for the given duration, or for an hour.
func (a *actor) acquireDetached(duration string) {
	d, err := time.ParseDuration(cmp.Or(duration, "1h"))
	if err != nil {
		panic(err)
	}
	c := a.recipes()
	a.acquire(exclusive, func(ctx context.Context) (recipes.Held, error) {
		hold, err := c.AcquireDetached(ctx, c.name, d, nil)
		h := &detachedHold{client: c.Client, key: hold.Key, firstExpires: hold.Expires}
		h.expires.Store(&hold.Expires)
		return h, err
	})
}

// extend renews the actor's detached hold for an hour. The hold may be lost only if it has expired.
func (a *actor) extend() {
	c := a.claim()
	if c == nil {
		return
	}
	h := c.Held.(*detachedHold)
	switch renewed, err := h.client.RenewDetached(a.run.ctx, h.key, time.Hour); {
	case err == nil:
		h.expires.Store(&renewed.Expires)
	case !errors.Is(err, recipes.ErrLost) || time.Now().Before(h.Deadline()):
		a.report("extend", err)
	}
}

// awaitFirstExpiry returns once the actor's detached hold would have expired without a renewal.
func (a *actor) awaitFirstExpiry() {
	if c := a.claim(); c != nil {
		const margin = 200 * time.Millisecond // the store counts from the arrival of the request
		retry.Sleep(a.run.ctx, time.Until(c.Held.(*detachedHold).firstExpires)+margin)
	}
}
