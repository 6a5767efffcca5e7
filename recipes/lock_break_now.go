package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// BreakNow is like [Client.Break], but removes the entry without its owner's confirmation. The next holder can then start while the
// owner is still working, and only a resource that checks the fencing token can reject that work. Use it if the owner is
// known to have stopped, or Break returns [ErrNotNotified].
//
// An owner that responds has ClientOptions.BreakGrace to stop, as has work under a detached hold. Any other owner finds out after
// its next renewal, possibly without the reason.
//
// BreakNow returns nil once the backend has confirmed that the entry is gone. After [ErrUnavailable] or the context's error,
// the entry may or may not have been removed. It returns neither a [*BreakPendingError] nor ErrNotNotified.
func (c *Client) BreakNow(ctx context.Context, name string, entry Entry, reason string) error {
	if err := validateBreak(name, entry, reason); err != nil {
		return err
	}
	return breakError(name, c.breakNow(ctx, name, entry, reason))
}

func (c *Client) breakNow(ctx context.Context, name string, entry Entry, reason string) error {
	target, n, err := c.prepareBreak(ctx, name, entry, reason)
	if err != nil {
		return err
	}
	gone, notified, err := c.giveNotice(ctx, *target, entry, n)
	refused := errors.Is(err, driver.ErrRefused) // a lack of space must not keep a lock held
	if gone || err != nil && !refused {
		return err
	}
	grace, cancel := context.WithTimeout(ctx, c.opts.BreakGrace)
	defer cancel()
	*target, _ = c.detachedHolds().beforeBreak(grace, *target, reason, notified) // the caller accepts that the work may continue
	err = c.forceRemove(ctx, *target)
	switch act := n.act(); {
	case errors.Is(err, ErrDenied):
		act.After, act.At = "not removed: access denied", time.Now()
		c.auditOrWarn(ctx, act)
	case refused && err == nil:
		c.auditOrWarn(ctx, act)
	}
	return err
}

// noticeLinger is how long a notice stays in the inbox after giveNotice, so that a slow owner still receives it.
const noticeLinger = 10 * time.Second

// giveNotice tells the owner of an entry that it is about to be removed, and gives the owner BreakGrace to do that itself.
func (c *Client) giveNotice(ctx context.Context, target driver.Entry, entry Entry, n notice) (gone, notified bool, _ error) {
	sent, err := c.sendNotice(ctx, target, n)
	if sent == nil {
		return false, false, err
	}
	if !hasNoSession(target) {
		grace, cancel := context.WithTimeout(ctx, c.opts.BreakGrace)
		defer cancel()
		if c.awaitGone(grace, sent.session, n.Lock, entry) == nil {
			sent.leave()
			return true, true, nil
		}
	}
	c.spawn(func() {
		retry.Sleep(c.ctx, noticeLinger)
		sent.leave()
	})
	// The owner's watch sees only the inbox's current state, so a paused owner would miss a notice that ends with this client.
	if s := sent.session; s.queues.joiner != nil && !hasNoSession(target) && target.Session != s.drv.ID() {
		err = s.queues.joiner.Deliver(ctx, target.Session, sent.snapshot().Value)
	}
	return false, true, mapError(err)
}

// forceRemove removes another owner's entry. Removal is idempotent, so it retries until ctx is done.
func (c *Client) forceRemove(ctx context.Context, target driver.Entry) error {
	for backoff := (retry.Backoff{}); ; {
		s, err := c.session(ctx)
		switch {
		case errors.Is(err, driver.ErrRefused):
			err = c.removeWithoutSession(ctx, target, err)
		case err != nil:
			return err
		default:
			err = s.removeEntry(ctx, target)
			s.done()
		}
		switch {
		case err == nil, errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrSessionOver) && s != nil:
			s.terminate(&LostError{Reason: LostSession, Err: err}) // retry with a new session
		case isPermanent(err):
			return mapError(err)
		}
		backoff.Wait(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("%w: outcome unknown: %w", mapError(err), ctx.Err())
		}
	}
}

// removeWithoutSession is like session.removeEntry. It returns refusal if the driver needs a session.
func (c *Client) removeWithoutSession(ctx context.Context, e driver.Entry, refusal error) error {
	switch store := c.store; {
	case e.Plain:
		return c.bridge.release(ctx, e)
	case store.detacher != nil && hasNoSession(e):
		return store.detacher.Remove(ctx, e)
	case store.evicter != nil:
		return store.evicter.Evict(ctx, e)
	}
	return refusal
}
