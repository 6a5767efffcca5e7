package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// InspectEntry is like Inspect. If the wait queue has no entry with the given ID, the result also lists the waiters that
// have left the queue during a freeze. An empty ID matches any entry.
func (c *Client) InspectEntry(ctx context.Context, name, id string) (recipes.Object, error) {
	lock, err := c.Inspect(ctx, name)
	if err != nil || c.Recipes == nil || slices.ContainsFunc(lock.Entries, func(e recipes.Entry) bool { return id == "" || e.ID == id }) {
		return lock, err
	}
	locks, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}, Name: name})
	if len(locks) > 0 {
		lock = locks[0]
	}
	return lock, err
}

// Break makes the owner of entry give up the lock, and waits for that. It never affects a different hold; see
// [recipes.Client.Break]. The holder does not receive the reason if it, or Service, is a lease client.
func (c *Client) Break(ctx context.Context, name string, entry recipes.Entry, reason string) error {
	return c.breakWith(ctx, name, entry, reason, (*recipes.Client).Break, leaseBreaker.Break)
}

// BreakNow is like Break, but lets the next holder start while the owner may still be working; see [recipes.Client.BreakNow].
func (c *Client) BreakNow(ctx context.Context, name string, entry recipes.Entry, reason string) error {
	return c.breakWith(ctx, name, entry, reason, (*recipes.Client).BreakNow, leaseBreaker.BreakNow)
}

type leaseBreaker interface {
	Break(context.Context, string, recipes.Entry) error
	BreakNow(context.Context, string, recipes.Entry) error
}

func (c *Client) breakWith(
	ctx context.Context, name string, entry recipes.Entry, reason string,
	full func(*recipes.Client, context.Context, string, recipes.Entry, string) error,
	lease func(leaseBreaker, context.Context, string, recipes.Entry) error,
) error {
	if c.Recipes != nil { // it writes its own audit entry
		var auditErr error
		err := full(c.Recipes, recipes.WithWarnings(ctx, func(err error) { auditErr = err }), name, entry, reason)
		switch {
		case auditErr == nil:
		case tookEffect(err) && c.Unnoted != nil:
			c.Unnoted(auditErr)
		default:
			c.Recipes.Warn(ctx, auditErr)
		}
		return err
	}
	s, ok := c.Service.(leaseBreaker)
	if !ok {
		return &recipes.InvalidError{Field: "backend", Problem: fmt.Sprintf("is %s, which does not support breaking locks", c.Engine())}
	}
	act := recipes.Act{
		Do: recipes.ActBreak, Kind: recipes.KindLock, Name: name, Part: entry.ID, Reason: reason, By: c.Owner(), At: time.Now(),
		Before: "holder " + entry.Owner.String(),
	}
	err := lease(s, ctx, name, entry)
	if tookEffect(err) && c.Keep != nil {
		c.audit(ctx, func(ctx context.Context) error {
			return c.Keep(ctx, act, recipes.HoldRecord{
				Kind: entry.Kind, Name: name, ID: entry.ID, Session: entry.Session, Owner: entry.Owner, Token: entry.Token, Since: entry.Since,
			})
		})
	}
	return err
}

// tookEffect reports whether a break that returned err was stored.
func tookEffect(err error) bool {
	_, pending := errors.AsType[*recipes.BreakPendingError](err)
	return err == nil || pending
}

// askRetryDelay is the approximate delay before a lost release request is resent.
const askRetryDelay = time.Second

// Ask sends a release request to the holders of a lock and waits until they have released it; see
// [recipes.Client.Ask]. The seen argument is the lock as the caller last observed it.
//
// A holder for which [recipes.Entry.IsLease] is true does not receive the request, so Ask only waits for it.
//
// If the request is lost because the backend was unreachable, Ask resends it as long as one of the holders in
// seen still holds the lock. If lost is not nil, it is called for each lost request.
func (c *Client) Ask(ctx context.Context, seen recipes.Object, reason string, lost func(*recipes.LostError)) error {
	if err := c.requireRecipes("release requests"); err != nil {
		return err
	}
	wasAsked := func(e recipes.Entry) bool {
		return slices.ContainsFunc(seen.Holders(), func(asked recipes.Entry) bool { return asked.ID == e.ID })
	}
	for resending := false; ; retry.Sleep(ctx, retry.Jitter(askRetryDelay)) {
		if resending {
			current, err := c.Inspect(ctx, seen.Name)
			if err == nil && !slices.ContainsFunc(current.Holders(), wasAsked) {
				return nil
			}
		}
		err := c.Recipes.Ask(recipes.WithWarnings(ctx, c.Unnoted), seen.Name, reason) // writes its own audit entry
		lostErr := (*recipes.LostError)(nil)
		resending = errors.As(err, &lostErr) || resending
		if !resending || ctx.Err() != nil || !Retryable(err) {
			return err
		}
		if lostErr != nil && lost != nil {
			lost(lostErr)
		}
	}
}

// Retryable reports whether it is worth resending a release request or resuming a wait that failed with err.
// That is the case if the backend was unavailable or the queue entry was lost, unless the entry was broken or
// the client was closed. Unlike [recipes.Retryable], it returns false for a broken entry and for
// [recipes.ErrHeld].
func Retryable(err error) bool {
	if lost := (*recipes.LostError)(nil); errors.As(err, &lost) {
		return lost.Reason != recipes.LostBroken && lost.Reason != recipes.LostClosed
	}
	return errors.Is(err, recipes.ErrUnavailable)
}

// SetPermits changes the number of permits of a semaphore; see [recipes.Semaphore.SetLimit].
func (c *Client) SetPermits(ctx context.Context, name string, limit int, reason string) error {
	if err := c.requireRecipes("semaphores"); err != nil {
		return err
	}
	s, err := c.Recipes.Semaphore(name, 0, nil)
	if err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActLimit, Kind: recipes.KindSemaphore, Name: name, After: strconv.Itoa(limit), Reason: reason}
	if before, err := s.Limit(ctx); err == nil { // on error, there is no limit yet or SetLimit fails too
		act.Before = strconv.Itoa(before)
	}
	if err := s.SetLimit(ctx, limit); err != nil {
		return err
	}
	c.Note(ctx, act)
	return nil
}
