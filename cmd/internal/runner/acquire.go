package runner

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// RejoinDelay is the approximate delay before a waiter rejoins a wait queue.
const RejoinDelay = time.Second

// Acquire calls wait until it succeeds or --timeout expires. If the waiter loses its queue entry because the backend
// became unreachable or ended the session, Acquire logs that and rejoins the wait queue. It does not retry if the backend
// is unreachable from the start, or if an operator removed the entry. On a lease store, wait itself retries
// through failures, and Acquire logs their cause.
func Acquire[T any](ctx context.Context, r *Runner, what string, wait func(context.Context) (T, error)) (T, error) {
	r.Env.NotifyStatus("waiting: " + what)
	defer r.Conn.ReportRetries(func(message string) { r.Env.Logf("%s: %s", what, message) })()
	return cmdutil.Wait(r.WithEnclosing(ctx), r.Timeout, what, func(ctx context.Context) (got T, err error) {
		for start, wasQueued, logged := time.Now(), false, false; ; retry.Sleep(ctx, retry.Jitter(RejoinDelay)) {
			if err = r.Conn.OpenSession(ctx); err == nil && wasQueued {
				err = r.findMissedBreak(ctx, start)
			}
			if err == nil {
				session := r.Conn.SessionID()
				logged = false
				if got, err = wait(ctx); err == nil {
					return got, nil
				}
				wasQueued = wasQueued || errors.Is(err, recipes.ErrLost) || r.Conn.SessionID() != session
			}
			if !wasQueued || ctx.Err() != nil || !operate.Retryable(err) {
				return got, err
			}
			if !logged {
				r.Env.Logf("%v; rejoining the wait queue", cmdutil.QueueEntryLost(what, err))
			}
			logged = true
		}
	})
}

// findMissedBreak returns the loss that the audit log records for this process since the given time, or nil. The notice of a break
// does not reach a waiter whose session has expired.
func (r *Runner) findMissedBreak(ctx context.Context, since time.Time) error {
	c := r.Conn.Recipes
	if c == nil {
		return nil
	}
	acts, err := c.RecentActs(ctx)
	if operate.Retryable(err) { // a waiter needs no access to the audit log
		return err
	}
	for _, a := range acts {
		_, target, _ := strings.Cut(a.Before, " ") // skip its role
		if a.Do == recipes.ActBreak && a.After == "" && a.At.After(since) && target == c.Owner().String() {
			return &recipes.LostError{Name: a.Name, Reason: recipes.LostBroken, By: a.By, Why: a.Reason}
		}
	}
	return nil
}
