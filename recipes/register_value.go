package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// value reads the entry that has a register's value; it has a Queue alone if there is none.
func (c *Client) value(ctx context.Context, at driver.Queue) (driver.Entry, error) {
	entries, err := c.list(ctx, driver.Scope{Space: at.Space, Name: at.Name})
	if err != nil || len(entries) == 0 {
		return driver.Entry{Queue: at}, err
	}
	return entries[len(entries)-1], nil
}

// errUnsettled says that a write may have been done, or not.
var errUnsettled = errors.New("outcome unknown")

// swap replaces a register's value, or removes it if data is nil, provided that it is still as
// old says. It returns the entry that is there then, the zero Entry if that is not known.
//
// A lost reply is settled by looking: mine recognises what this call has written; and as no
// revision is used twice, nothing was done while the old one is there, and doing it again does no
// harm. again says that an earlier call may have written the same. What remains open is
// errUnsettled, and driver.ErrConflict means that nothing was written.
func (c *Client) swap(ctx context.Context, old driver.Entry, data []byte, mine func(driver.Entry) bool, again bool) (driver.Entry, error) {
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		if c.ctx.Err() != nil {
			return driver.Entry{}, ErrClosed
		}
		written, err := c.store.Swap(ctx, old, data)
		if err == nil || permanent(err) || errors.Is(err, driver.ErrConflict) && !again {
			return written, err
		}
		again = true
		present, unread := c.value(ctx, old.Queue)
		switch {
		case unread != nil:
			return driver.Entry{}, fmt.Errorf("%w: %w", errUnsettled, unread)
		case data != nil && present.ID != "" && mine(present):
			return present, nil
		case old.ID == "" || present.ID == "" || present.Revision != old.Revision:
			// Of a value that is not there another can have removed this one.
			return present, fmt.Errorf("%w because the value has changed since the write: %w", errUnsettled, fault(err))
		}
	}
}
