package recipes

import (
	"context"
	"errors"
)

// withSlot calls f with a private slot, or with nil if the driver lets detached holds share the client's session.
func (c *Client) withSlot(ctx context.Context, f func(*sessionSlot) (DetachedHold, error)) (DetachedHold, error) {
	if c.store.detachesEntries {
		return f(nil)
	}
	slot, closeSlot := c.newPrivateSlot()
	hold, err := f(slot)
	// The caller need not wait for the end of the session if its only entry is detached, or if the caller has canceled.
	inBackground := err == nil && !hold.Reused || errors.Is(ctx.Err(), context.Canceled)
	if !inBackground || !c.spawn(closeSlot) {
		closeSlot()
	}
	return hold, err
}
