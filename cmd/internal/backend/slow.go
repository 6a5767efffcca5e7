package backend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// slowAfter is how long a command waits silently for a response. By then, a wrong address has caused an error.
const slowAfter = RequestTimeout + 2*time.Second

// noteIfSlow logs that the command is still waiting after the delay, unless stop is called or ctx is done first. It does nothing
// on a store whose requests have timed out by then.
func (b Backend) noteIfSlow(ctx context.Context, delay time.Duration) (stop func()) {
	if b.Store.timeout <= slowAfter {
		return func() {}
	}
	return cmdutil.Go(ctx, func(ctx context.Context) {
		if retry.Sleep(ctx, delay) == nil {
			b.note("the backend is slow to respond; still waiting")
		}
	})
}

// withConnectTime adds the time of a slow connection to the error for an outage, which states only the last request's timeout.
func (c *Conn) withConnectTime(err error) error {
	if c.connectTime <= RequestTimeout || !errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%w; before that, connecting took %v", err, c.connectTime.Round(time.Second))
}
