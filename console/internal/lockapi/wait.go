package lockapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// recheckInterval is how often the permission of a waiter is checked again.
const recheckInterval = 3 * time.Second

// await waits for the lock until the time is up, the caller disconnects or loses its permission, or the server stops.
// An error can come with a hold.
func (h *Handler) await(ctx context.Context, c *call, client *recipes.Client, r acquireRequest) (recipes.DetachedHold, error) {
	if !h.waiters.add(c.caller.Name) {
		return recipes.DetachedHold{}, &Problem{Status: http.StatusTooManyRequests, Code: TooManyWaiters, Detail: fmt.Sprintf(
			"This caller already has %d requests waiting on this server. Retry when some have ended.", maxWaiters)}
	}
	defer h.waiters.remove(c.caller.Name)
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Time{}) // HTTP/2 would reset the stream at the server's WriteTimeout
	allowed, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	defer context.AfterFunc(h.stopping, func() { abort(errStopping) })()
	defer lifetime.Repeat(allowed, recheckInterval, func(context.Context) (time.Duration, bool) {
		caller, err := h.config.Authenticate(c.r)
		if err := cmp.Or(err, caller.check(access.Lock, c.backend.Name, r.name)); err != nil {
			abort(err)
		}
		return recheckInterval, true
	})()

	hold, err := r.await(allowed, c, client)
	if err != nil && allowed.Err() != nil {
		err = context.Cause(allowed)
	}
	return hold, err
}

func (r acquireRequest) await(ctx context.Context, c *call, client *recipes.Client) (recipes.DetachedHold, error) {
	if r.resumable != nil {
		return client.AcquireDetached(detach.WithWait(ctx, r.resumable), r.name, r.ttl, &r.options)
	}
	limited, cancel := context.WithDeadline(ctx, c.received.Add(r.wait))
	defer cancel()
	hold, err := client.AcquireDetached(limited, r.name, r.ttl, &r.options)
	if err != nil && ctx.Err() == nil && limited.Err() != nil && !errors.Is(err, recipes.ErrHeld) && hold.Key == (recipes.HoldKey{}) {
		return r.try(ctx, client) // the wait ended during a request, which proves no outage
	}
	return hold, err
}

// waiterCounts counts the waiting requests by API token.
type waiterCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

// add counts a request, unless the token has reached maxWaiters.
func (w *waiterCounts) add(token string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts[token] >= maxWaiters {
		return false
	}
	if w.counts == nil {
		w.counts = map[string]int{}
	}
	w.counts[token]++
	return true
}

func (w *waiterCounts) remove(token string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[token]--
	if w.counts[token] == 0 {
		delete(w.counts, token)
	}
}
