package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// DefaultMaxItems is the default of QueueOptions.MaxItems.
	DefaultMaxItems = 100_000
	// firstAllowance is the number of items that a producer may add after its first count. The number doubles with
	// each count, up to 1% of the limit, so that many new producers don't overshoot the limit together.
	firstAllowance = 64
	// If a count that finds the queue full takes longer than slowCount, producers rely on it for fullFactor times as
	// long, up to maxFullDuration. Producers that keep retrying then don't keep the store busy.
	slowCount       = 10 * time.Millisecond
	fullFactor      = 10
	maxFullDuration = time.Second
)

// An itemLimit enforces QueueOptions.MaxItems for one Queue, without counting the items for each Put.
type itemLimit struct {
	sem       chan struct{} // guards the fields below, and is held during a count
	allowance int           // the number of items that may be added before the next count
	step      int           // the maximum of the last allowance
	count     int           // the result of the last count
	fullUntil time.Time
}

// reserve returns ErrFull if the queue has no room for another item.
func (q *Queue[T]) reserve(ctx context.Context) error {
	l, limit, calledAt := &q.limit, q.opts.MaxItems, time.Now()
	select {
	case l.sem <- struct{}{}:
		defer func() { <-l.sem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if l.allowance == 0 && !calledAt.Before(l.fullUntil) {
		start := time.Now()
		n, err := q.client.count(ctx, q.scope(driver.SpaceItem), limit)
		if err != nil {
			return err
		}
		if l.count = n; n < limit {
			l.step = max(firstAllowance, min(2*l.step, limit/100))
			// The lower bound keeps a large queue that stays almost full from being counted for each item.
			l.allowance = min(max(limit-n, limit/1000), l.step)
		} else {
			l.fullUntil = time.Now() // the callers that are waiting share the result
			if took := time.Since(start); took > slowCount {
				l.fullUntil = l.fullUntil.Add(min(fullFactor*took, maxFullDuration))
			}
		}
	}
	if l.allowance == 0 {
		return fmt.Errorf("%w: the queue has %s including dead letters, and the limit is %d; "+
			"retry when workers have caught up, remove dead letters, or raise the limit", ErrFull, pluralize(l.count, "item"), limit)
	}
	l.allowance--
	return nil
}

// count returns the number of registers in scope, as described for driver.Counter.
func (c *Client) count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	if counter := c.store.counter; counter != nil {
		if n, err := counter.Count(ctx, scope, limit); !errors.Is(err, errors.ErrUnsupported) {
			return n, c.mapError(err)
		}
	}
	entries, err := c.list(ctx, scope)
	return len(entries), err
}
