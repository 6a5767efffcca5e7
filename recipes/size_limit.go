package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// firstAllowance is the number of items that a producer may add after its first count. The number doubles with
	// each count, up to 1% of the limit, so that many new producers don't overshoot the limit together.
	firstAllowance = 64
	// If a count that finds the object full takes longer than slowCount, producers rely on it for fullFactor times as
	// long, up to maxFullDuration. Producers that keep retrying then don't keep the store busy.
	slowCount       = 10 * time.Millisecond
	fullFactor      = 10
	maxFullDuration = time.Second
)

// A sizeLimit limits the items of a Queue or the records of a Once, without counting them for each one that is added.
type sizeLimit struct {
	recountAt int           // if positive, a size at which a count is due
	sem       chan struct{} // guards the fields below, and is held during a count
	allowance int           // the number of items that may be added before the next count
	step      int           // the maximum of the last allowance
	count     int           // the result of the last count
	fullUntil time.Time
}

// nearLimit returns the size from which an object is nearly full.
func nearLimit(limit int) int { return limit - limit/10 }

func newSizeLimit() sizeLimit { return sizeLimit{sem: make(chan struct{}, 1)} }

// reserve reports whether there is room for another item, and returns the result of the last call of count.
func (l *sizeLimit) reserve(ctx context.Context, limit int, count func(context.Context) (int, error)) (counted int, ok bool, err error) {
	counted, room, err := l.reserveUpTo(ctx, 1, limit, count)
	return counted, room > 0, err
}

// reserveUpTo is like reserve, but returns how many of want items there is room for.
func (l *sizeLimit) reserveUpTo(ctx context.Context, want, limit int, count func(context.Context) (int, error)) (counted, room int, err error) {
	calledAt := time.Now()
	select {
	case l.sem <- struct{}{}:
		defer func() { <-l.sem }()
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	if l.allowance < want && !calledAt.Before(l.fullUntil) {
		start := time.Now()
		n, err := count(ctx)
		if err != nil {
			return 0, 0, err
		}
		l.count = n
		if n < limit {
			l.step = max(firstAllowance, want, min(2*l.step, limit/100))
			// The lower bound keeps a large object that stays almost full from being counted for each item.
			l.allowance = min(max(limit-n, limit/1000), l.step)
			if n < l.recountAt {
				l.allowance = min(l.allowance, l.recountAt-n)
			}
		} else {
			l.allowance, l.fullUntil = 0, time.Now() // the callers that are waiting share the result
			if took := time.Since(start); took > slowCount {
				l.fullUntil = l.fullUntil.Add(min(fullFactor*took, maxFullDuration))
			}
		}
	}
	room = min(want, l.allowance)
	l.allowance -= room
	return l.count, room, nil
}

// refund returns room that was reserved but not used, which postpones the next count.
func (l *sizeLimit) refund(n int) {
	select {
	case l.sem <- struct{}{}:
		l.allowance = min(l.allowance+n, l.step)
		<-l.sem
	default: // not worth waiting for a count
	}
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
