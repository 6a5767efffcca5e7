package recipes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A timed freeze ends when both the client's clock and the store's have passed its end. Only a read decides that, never the cache.

const (
	// clockTolerance is how far the store's clock may be behind without delaying the end of a freeze.
	clockTolerance = 2 * time.Second
	// maxClockLead is how long after its end a freeze is checked against the store's clock. It stays stored until the next write,
	// and each new client would otherwise pay a request for it.
	maxClockLead = 24 * time.Hour
)

// A freezeRead is the result of one read of the freezes.
type freezeRead struct {
	sent      time.Time
	stored    driver.Entry
	table     freezeTable   // without the freezes that had ended
	malformed error         // table is valid nonetheless
	lead      time.Duration // by which the client's clock has passed the end of a freeze too early
}

// loadFreezes reads the freezes without the cache.
func (c *Client) loadFreezes(ctx context.Context) (_ *freezeRead, err error) {
	r := &freezeRead{sent: time.Now()}
	r.stored, err = c.readValue(ctx, freezeQueue)
	if err != nil {
		return nil, err
	}
	r.table, r.malformed = readFreezeTable(r.stored)
	now := time.Now()
	r.lead, err = c.clockLead(ctx, r.table, now)
	r.table = r.table.active(now.Add(-r.lead))
	return r, err
}

// clockLead returns how far now is ahead of the store's clock, beyond the tolerance. It returns 0 without a request if that
// cannot matter for table.
func (c *Client) clockLead(ctx context.Context, table freezeTable, now time.Time) (time.Duration, error) {
	passed := time.UnixMilli(c.freezes.passed.Load())
	unconfirmed := func(f Freeze) bool { return f.expired(now) && !f.expired(passed) && now.Sub(f.Until) < maxClockLead }
	if c.store.clock == nil || !slices.ContainsFunc(table, unconfirmed) {
		return 0, nil
	}
	switch reading, err := c.store.clock.ReadClock(ctx); {
	case err != nil:
		return 0, fmt.Errorf("check the end of a freeze against the backend's clock: %w", c.mapError(err))
	case reading.IsZero():
		passed = now
	default:
		passed = reading.Add(clockTolerance)
	}
	c.freezes.passed.Store(passed.UnixMilli())
	return max(0, now.Sub(passed)), nil
}

// timeLeft returns how long a freeze with an end should still last.
func (r *freezeRead) timeLeft(f *Freeze) time.Duration { return time.Until(f.Until) + r.lead }
