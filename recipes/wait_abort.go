package recipes

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A waitMonitor runs until ctx is done, and calls abort if a wait has become pointless. It can fail, so safety must not depend
// on it.
type waitMonitor func(ctx context.Context, abort context.CancelCauseFunc)

// abortOn returns the context for a wait, and starts the monitors once that wait has lasted for observeDelay. The caller must
// call stop.
func abortOn(ctx context.Context, monitors ...waitMonitor) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	for _, monitor := range monitors {
		wg.Go(func() {
			if retry.Sleep(ctx, observeDelay) == nil {
				monitor(ctx, cancel)
			}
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
