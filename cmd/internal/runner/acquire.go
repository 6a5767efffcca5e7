package runner

import (
	"context"
	"errors"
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
		for wasQueued, logged := false, false; ; retry.Sleep(ctx, retry.Jitter(RejoinDelay)) {
			if err = r.Conn.OpenSession(ctx); err == nil {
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
