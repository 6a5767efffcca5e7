package delivery

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/recipes"
)

func (c *queueClient) detacher() (detachtest.Client, string) { return c, c.name }
func (c *leaseClient) detacher() (detachtest.Client, string) {
	return c.Client.(detachtest.Client), c.name
}

// A detachedHold adapts a detached hold to the oracle. Its owner may rely on it until it expires, or any client starts to release it.
type detachedHold struct {
	client       detachtest.Client
	key          recipes.HoldKey
	firstExpires time.Time
	expires      atomic.Pointer[time.Time]
	ending       atomic.Bool // a client has started to release it
}

func (h *detachedHold) Context() context.Context { return context.Background() }
func (h *detachedHold) Deadline() time.Time      { return *h.expires.Load() }
func (h *detachedHold) Owner() recipes.Owner     { return recipes.Owner{} }
func (h *detachedHold) Token() uint64            { return h.key.Token() }
func (h *detachedHold) holdKey() recipes.HoldKey { return h.key }

func (h *detachedHold) Unlock(ctx context.Context) error {
	h.ending.Store(true)
	_, err := h.client.ReleaseDetached(ctx, h.key)
	return err
}

// sameHold reports whether two claims rely on one detached hold.
func sameHold(a, b *claim) bool {
	type keyed interface{ holdKey() recipes.HoldKey }
	x, xKeyed := a.Held.(keyed)
	y, yKeyed := b.Held.(keyed)
	return xKeyed && yKeyed && x.holdKey() == y.holdKey()
}

// acquireDetached starts to acquire a detached hold for the given duration, or for an hour.
func (a *actor) acquireDetached(duration string) {
	d, err := time.ParseDuration(cmp.Or(duration, "1h"))
	if err != nil {
		panic(err)
	}
	a.acquireHold(d, "")
}

// acquireHold releases a hold whose key comes with an error, as the caller must. Any other hold of a failed call is a leftover.
func (a *actor) acquireHold(d time.Duration, id string) {
	c, name := a.client.detacher()
	a.acquire(exclusive, func(ctx context.Context) (recipes.Held, error) {
		hold, err := c.AcquireDetached(ctx, name, d, &recipes.DetachedOptions{ID: id})
		h := &detachedHold{client: c, key: hold.Key, firstExpires: hold.Expires}
		h.expires.Store(&hold.Expires)
		if err != nil && hold.Key != (recipes.HoldKey{}) {
			a.report("release after an error", h.Unlock(a.run.ctx))
		}
		return h, err
	})
}

// resumeWait waits as a detached waiter, and repeats its call after a failure, as a client of the lock API does.
func (a *actor) resumeWait() {
	c, name := a.client.detacher()
	a.acquire(exclusive, func(ctx context.Context) (recipes.Held, error) {
		for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
			wait := &detach.Wait{Since: time.Now(), Until: time.Now().Add(time.Hour)}
			hold, err := c.AcquireDetached(detach.WithWait(ctx, wait), name, time.Hour, &recipes.DetachedOptions{ID: "run"})
			if err != nil && ctx.Err() != nil { // the waiter outlives the call
				_, _, cancelErr := c.CancelDetached(a.run.ctx, "run", name)
				a.report("cancel", cancelErr)
			}
			if !recipes.Retryable(err) || ctx.Err() != nil {
				h := &detachedHold{client: c, key: hold.Key, firstExpires: hold.Expires}
				h.expires.Store(&hold.Expires)
				return h, err
			}
		}
	})
}

// holdOf returns the detached hold of owner, which defaults to the actor itself. It returns nil if there is none.
func (a *actor) holdOf(owner string) (*claim, *detachedHold) {
	c := a.run.actors[cmp.Or(owner, a.name)].claim()
	if c == nil {
		return nil, nil
	}
	return c, c.Held.(*detachedHold)
}

// extend renews the detached hold of owner for an hour. The hold may be lost only if it has expired or is being released.
func (a *actor) extend(owner string) {
	_, h := a.holdOf(owner)
	if h == nil {
		return
	}
	c, _ := a.client.detacher()
	switch renewed, err := c.RenewDetached(a.run.ctx, h.key, time.Hour); {
	case err == nil:
		h.expires.Store(&renewed.Expires)
	case !errors.Is(err, recipes.ErrLost):
		a.report("extend", err)
	case time.Now().Before(h.Deadline()) && !h.ending.Load():
		a.run.t.Errorf("%s extend: %v", a.name, err)
	}
}

// end releases the detached hold of owner, as a cleanup step does.
func (a *actor) end(owner string) {
	claim, h := a.holdOf(owner)
	if h == nil {
		return
	}
	h.ending.Store(true)
	a.run.oracle.release(claim)
	c, _ := a.client.detacher()
	_, err := c.ReleaseDetached(a.run.ctx, h.key)
	a.report("end", err)
}

// awaitFirstExpiry returns once the actor's detached hold would have expired without a renewal.
func (a *actor) awaitFirstExpiry() {
	if _, h := a.holdOf(""); h != nil {
		const margin = 200 * time.Millisecond // the store counts from the arrival of the request
		retry.Sleep(a.run.ctx, time.Until(h.firstExpires)+margin)
	}
}
