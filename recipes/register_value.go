package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// readValue returns a register's entry. For an empty register, the entry has only Queue set.
func (c *Client) readValue(ctx context.Context, key driver.Queue) (driver.Entry, error) {
	return c.readValueIn(ctx, driver.Scope{Space: key.Space, Name: key.Name})
}

// readValueIn is like readValue, for a scope that selects one register.
func (c *Client) readValueIn(ctx context.Context, scope driver.Scope) (driver.Entry, error) {
	entries, err := c.list(ctx, scope)
	if err != nil || len(entries) == 0 {
		return driver.Entry{Queue: driver.Queue{Space: scope.Space, Name: scope.Name}}, err
	}
	return entries[len(entries)-1], nil
}

// errOutcomeUnknown indicates that a write may or may not have been applied.
var errOutcomeUnknown = errors.New("outcome unknown")

// swap replaces a register's value, or deletes it if data is nil, provided that it still matches old. It returns
// the register's resulting entry, or the zero Entry if that is unknown.
//
// After a lost reply, swap reads the register. If isOwn recognizes the value, the write succeeded. If old is still
// in place, nothing was written, because revisions are never reused, and it is safe to retry. Otherwise swap
// returns errOutcomeUnknown. driver.ErrConflict always means that nothing was written.
//
// retried indicates that an earlier call may have written the same data.
func (c *Client) swap(ctx context.Context, old driver.Entry, data []byte, isOwn func(driver.Entry) bool, retried bool) (driver.Entry, error) {
	return c.swapExpiring(ctx, old, data, 0, isOwn, retried)
}

// swapExpiring is like swap, with the ttl of Snapshot.SwapExpiring.
func (c *Client) swapExpiring(
	ctx context.Context, old driver.Entry, data []byte, ttl time.Duration, isOwn func(driver.Entry) bool, retried bool,
) (driver.Entry, error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		if c.ctx.Err() != nil {
			return driver.Entry{}, ErrClosed
		}
		written, err := c.swapOnce(ctx, old, data, ttl)
		if err == nil || isPermanent(err) || errors.Is(err, driver.ErrConflict) && !retried {
			return written, err
		}
		retried = true
		current, readErr := c.readValue(ctx, old.Queue)
		switch {
		case readErr != nil:
			return driver.Entry{}, fmt.Errorf("%w: %w", errOutcomeUnknown, readErr)
		case data != nil && current.ID != "" && isOwn(current):
			return current, nil
		case old.ID == "" && current.ID == "": // inconclusive, because another client may have deleted this write
			return current, fmt.Errorf("%w: %w", errOutcomeUnknown, mapError(err))
		case current.Revision != old.Revision:
			return current, fmt.Errorf("%w because the value has changed since the write: %w", errOutcomeUnknown, mapError(err))
		}
	}
}
