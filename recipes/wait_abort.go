package recipes

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// abortOnEntry returns the context for a wait that another owner's entry can make pointless. Once the wait has lasted for
// observeDelay, it watches the given queues, and cancels the context with the first error that check returns. A watch can
// skip entries or fail, so safety must not depend on it. The caller must call stop.
func (c *Client) abortOnEntry(ctx context.Context, scopes []driver.Scope, check func(driver.Entry) error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, scope := range scopes {
		wg.Go(func() {
			if retry.Sleep(ctx, observeDelay) != nil {
				return
			}
			_ = c.reader.Watch(ctx, scope, func(ev driver.Event) { // the wait itself reports a lack of access
				if ev.Type != driver.Put {
					return
				}
				if err := check(ev.Entry); err != nil {
					cancel(err)
				}
			})
		})
	}
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// waiterScopes returns the places in which the holders and waiters of a lock can be: its queue, and among the parked waiters.
func waiterScopes(name string) []driver.Scope {
	return []driver.Scope{{Space: driver.SpaceLock, Name: name}, {Space: driver.SpaceWait, Name: name}}
}
