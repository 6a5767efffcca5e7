package recipes

import (
	"context"

	"github.com/lockctl/lockctl/internal/text/errdetail"
)

// spawnSettlement is like spawn, for a goroutine that stores the outcome of a queue item. Close lets it finish before
// ending the session, because the item would otherwise be processed again or lose an attempt.
func (c *Client) spawnSettlement(f func()) bool {
	return c.beginSettlement(true) && c.spawn(func() {
		defer c.endSettlement()
		f()
	})
}

// beginSettlement makes Close wait for a call of endSettlement. It returns false if the client is closed or, unless
// whileClosing is set, if Close is already waiting.
func (c *Client) beginSettlement(whileClosing bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tasks.Closed() || c.settled != nil && !whileClosing {
		return false
	}
	c.settling++
	return true
}

func (c *Client) endSettlement() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settling--
	if c.settling == 0 && c.settled != nil {
		c.tasks.Close()
		close(c.settled)
	}
}

// closeWhenSettled marks the client as closed as soon as no settlement is in progress, or when ctx is done. No item can
// be claimed in the meantime, so busy workers cannot prolong the wait.
func (c *Client) closeWhenSettled(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.settling > 0 {
		c.settled = make(chan struct{})
		c.mu.Unlock()
		select {
		case <-c.settled:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	c.tasks.Close()
	if c.settling > 0 {
		return errdetail.Errorf(ErrUnavailable, "the outcome of %s was not confirmed within %v, so the work may be repeated",
			pluralize(c.settling, "queue item"), c.opts.CloseTimeout)
	}
	return nil
}
