package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Ask sends a release request to the current holders of the named lock, and blocks until all of them have
// released it. Holders receive the request from [Hold.Asked]. The reason follows the same rules as in
// [Client.Break].
//
// Ask returns nil immediately if the lock is free. Waiters do not receive the request, so one of them may
// hold the lock by the time Ask returns.
//
// If ctx is done first, Ask withdraws the request and returns a [*HeldError] that names a holder and matches
// the context's error. If ctx is done before the backend has confirmed the request, the error is
// [ErrUnavailable] instead. Ask returns [ErrLost] if the session ends. Other errors are ErrUnavailable,
// [ErrDenied], [ErrInvalid] and [ErrClosed].
//
// Ask costs one read and three commits per holder.
func (c *Client) Ask(ctx context.Context, name, reason string) error {
	if err := validateNameAndReason(name, reason); err != nil {
		return err
	}
	lock, err := c.Inspect(ctx, name)
	if err != nil {
		return fmt.Errorf("request release of lock %q: %w", name, err)
	}
	sessions := make([]*session, len(lock.Holders()))
	for i, e := range lock.Holders() {
		n := c.newNotice(noticeAsk, name, e.ID, reason)
		n.Target = describeTarget(RoleHolder, e)
		sent, err := c.sendNotice(ctx, e.stored, n)
		if sent != nil {
			defer sent.leave()
			sessions[i] = sent.session
		} else if err == nil {
			sessions[i], err = c.session(ctx)
			defer sessions[i].done()
		}
		if err != nil {
			return fmt.Errorf("request release of lock %q: %w", name, err)
		}
	}
	for i, e := range lock.Holders() {
		err := c.awaitGone(ctx, sessions[i], name, e)
		if ctx.Err() != nil {
			return &HeldError{Name: name, Holder: e.Owner, Since: e.Since, Err: ctx.Err(), foreign: e.Kind == ""}
		}
		if err != nil {
			return fmt.Errorf("request release of lock %q: %w", name, err)
		}
	}
	return nil
}

// awaitGone blocks until the entry has been removed from the lock's wait queue.
func (c *Client) awaitGone(ctx context.Context, s *session, name string, entry Entry) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	for backoff := (retry.Backoff{}); ; {
		target, err := c.findEntry(ctx, name, entry)
		if err == nil && target == nil {
			return nil
		}
		if err == nil {
			err = s.awaitEntry(ctx, *target)
		}
		switch {
		case s.ended():
			return s.lossError(name)
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			backoff.Reset()
			continue
		case errors.Is(err, driver.ErrGone): // the next listing confirms it
		case isPermanent(err), errors.Is(err, ErrClosed), errors.Is(err, ErrDenied):
			return mapError(err)
		}
		backoff.Wait(ctx)
	}
}
