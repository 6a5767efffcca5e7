package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/shutdown"
	"github.com/lockctl/lockctl/internal/text/oneline"
)

// shutdownReleaseWait is how long Do waits for a release during a shutdown. Client.Close completes the release.
const shutdownReleaseWait = 100 * time.Millisecond

// Do is [Mutex.Do] for any kind of lock, such as an [RWMutex], its RLocker, a [Semaphore] or a [Multi].
func Do[H Held](ctx context.Context, lock Locker[H], f func(ctx context.Context, hold H) error) error {
	return do(ctx, lock.Lock, releaseTimeoutOf(lock), f)
}

// TryDo is like [Do], but waits at most maxWait for the lock. maxWait does not limit f. It includes the requests to the
// backend, so it must allow for a few round trips. If maxWait is zero or negative, TryDo calls TryLock, and so skips
// f if the lock is held; only ctx then limits the requests.
//
// If TryDo does not acquire the lock, it does not call f. The error matches [ErrHeld] if another owner or a freeze
// blocked the caller, and [ErrUnavailable] if the backend did not respond in time. Errors from f are passed on, so if f
// acquires other locks, check [HeldError].Name to find out which lock was held.
func TryDo[H Held](ctx context.Context, lock Locker[H], maxWait time.Duration, f func(ctx context.Context, hold H) error) error {
	return do(ctx, func(ctx context.Context) (H, error) {
		if maxWait <= 0 {
			return lock.TryLock(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, maxWait)
		defer cancel()
		return lock.Lock(ctx)
	}, releaseTimeoutOf(lock), f)
}

// do calls f while holding a lock. releaseTimeout limits the wait for the release.
func do[H Held](ctx context.Context, lock func(context.Context) (H, error), releaseTimeout time.Duration, f func(context.Context, H) error) (err error) {
	hold, err := lock(ctx)
	if err != nil {
		return err
	}
	workCtx, cancel := context.WithCancelCause(hold.Context())
	stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	defer func() {
		stop()
		cancel(nil)
		releaseCtx, cancelRelease := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancelRelease()
		// Waiting must not use up the grace period of an enclosing job or handler, whose work would then count as unfinished.
		defer shutdown.AfterStart(ctx, func() { time.AfterFunc(shutdownReleaseWait, cancelRelease) })()
		err = workResult(ctx, hold, err, hold.Unlock(releaseCtx))
	}()
	if ctx.Err() != nil { // a retained or handed-off lock is granted without checking ctx
		return ctx.Err()
	}
	return f(workCtx, hold)
}

// workResult combines the results of the work and of its release. Only a loss can fail work that has succeeded, because an
// enclosing Once, job or queue handler repeats failed work.
func workResult(ctx context.Context, hold Held, err, releaseErr error) error {
	if lost, ok := errors.AsType[*LostError](releaseErr); ok && err == nil {
		succeeded := *lost
		succeeded.Succeeded = true
		return &succeeded
	}
	if releaseErr == nil || errors.Is(releaseErr, ErrLost) {
		return oneline.Join(err, releaseErr)
	}
	warn := warnByDefault // another package's hold has no client
	if own, ok := hold.Context().Value(holdKey{}).(*Hold); ok {
		warn = own.lock.client.Warn
	}
	warn(ctx, &Warning{Level: slog.LevelWarn, Message: "release is unconfirmed", Err: fmt.Errorf("this does not affect the result of the work: %w", releaseErr)})
	return err
}

// releaseTimeoutOf returns how long to wait for the release of a Locker, which may be from another package.
func releaseTimeoutOf(lock any) time.Duration {
	if own, ok := lock.(interface{ releaseTimeout() time.Duration }); ok {
		return own.releaseTimeout()
	}
	return defaultCloseTimeout
}

func (l *lockable) releaseTimeout() time.Duration      { return l.minHold + l.client.opts.CloseTimeout }
func (r rlocker) releaseTimeout() time.Duration        { return r.m.releaseTimeout() }
func (w permitLocker) releaseTimeout() time.Duration   { return w.s.releaseTimeout() }
func (m *UnfencedMutex) releaseTimeout() time.Duration { return m.mutex.releaseTimeout() }

func (m *Multi) releaseTimeout() (longest time.Duration) {
	for _, lock := range m.locks {
		longest = max(longest, releaseTimeoutOf(lock))
	}
	return longest
}
