// Package watchloop restarts a watch after a failure, as [driver.Store.Watch] requires, and merges watches.
package watchloop

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// stableAfter is how long an attempt must last to reset the backoff. Reporting a snapshot is not enough, because a watch
// that fails right after each snapshot would then read its whole scope in a hot loop.
const stableAfter = 5 * time.Second

// Run calls attempt repeatedly, with the delays of backoff in between. It returns ctx's error when ctx is done, and
// attempt's error if permanent reports that retrying cannot help. It reports any other error to sink as [driver.Lost].
//
// An attempt returns nil to start again without a report, for example if it has only fallen behind.
func Run(ctx context.Context, backoff retry.Backoff, permanent func(error) bool, sink func(driver.Event), attempt func() error) error {
	for {
		start := time.Now()
		err := attempt()
		if time.Since(start) >= stableAfter {
			backoff.Reset()
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
		case permanent(err):
			return err
		default:
			sink(driver.Event{Type: driver.Lost, Err: err})
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}
