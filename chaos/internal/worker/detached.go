package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// A detacher is a queue client or a lease client.
type detacher interface {
	AcquireAnyDetached(ctx context.Context, names []string, d time.Duration, opts *recipes.DetachedOptions) (recipes.DetachedHold, error)
	RenewDetached(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.DetachedHold, error)
	AttachDetached(ctx context.Context, key recipes.HoldKey, d time.Duration) (*recipes.Hold, error)
	ReleaseDetached(ctx context.Context, key recipes.HoldKey) (released bool, err error)
	CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error)
}

// detached returns an action for a detached hold. newRequest chooses the locks, the ID and the build number.
func (c *combined) detached(client detacher, newRequest func(*loop) history.Event) action {
	return func(ctx context.Context, l *loop) {
		e := newRequest(l)
		e.Kind, e.Name = history.Detached, c.Name
		if isShared(e.ID) && l.oneIn(8) && !l.calm.Load() { // other loops may be at any step with this ID
			cancelCtx, cancel := context.WithTimeout(ctx, unlockTimeout)
			if err := l.cancelID(cancelCtx, client, e); err != nil {
				l.errorText(err)
			}
			cancel()
		}
		if isShared(e.ID) && l.oneIn(2) { // calls with one ID would otherwise rarely start within a round trip of each other
			retry.Sleep(ctx, time.Second-l.log.Now()%time.Second)
		}
		for again := true; again && ctx.Err() == nil; {
			again = c.holdDetached(ctx, l, client, e)
		}
	}
}

// rarely is like l.oneIn, but more likely in pipelines.
func (c *combined) rarely(l *loop, n int) bool {
	if c.Pipelines {
		n /= 2
	}
	return l.oneIn(n)
}

func (c *combined) duration(l *loop) time.Duration {
	return max(recipes.MinDetachedDuration, time.Duration(l.rand.Int64N(int64(c.Linger/4))))
}

// Anonymous is the program of the owner of a detached hold without an ID. The owner's PID is the number of the operation.
const Anonymous = "anonymous"

func (l *loop) detachedOptions(e history.Event) *recipes.DetachedOptions {
	opts := &recipes.DetachedOptions{Try: !isPrivate(e.ID) && l.oneIn(4), ID: e.ID, Build: e.Build}
	if e.ID == "" {
		opts.Owner = recipes.Owner{Program: Anonymous, Label: l.config.Proc, PID: int(e.Op)}
	}
	return opts
}

// holdDetached is one attempt of a pipeline's step. It reports whether the step must be retried, and then keeps the hold.
func (c *combined) holdDetached(ctx context.Context, l *loop, client detacher, e history.Event) (again bool) {
	again = isShared(e.ID) && l.oneIn(4)
	e, waitCtx, cancel := l.begin(ctx, e)
	defer cancel()
	if c.Pipelines && !isPrivate(e.ID) && l.oneIn(2) { // ends the call after any of its requests
		waitCtx, cancel = l.limitWait(waitCtx, min(time.Until(l.giveUpAt), time.Duration(1+l.rand.Int64N(int64(maxShortTimeout>>(2+l.rand.IntN(5)))))))
		defer cancel()
	}
	d, overruns := c.duration(l), c.rarely(l, 12) && !l.calm.Load()
	if overruns || c.Pipelines { // a longer hold would block the lock for much of the run
		d = recipes.MinDetachedDuration
	}
	var sent time.Time
	hold, err := client.AcquireAnyDetached(detach.WithSent(waitCtx, &sent), e.IDs, d, l.detachedOptions(e))
	if err != nil {
		e.Keyed = hold.Key != recipes.HoldKey{}
		l.recordFailure(ctx, e, err)
		return again || isShared(e.ID) && l.oneIn(2) // the call may have left a hold
	}
	held, lose := context.WithCancelCause(context.Background())
	defer lose(nil)
	e.TTL = hold.Expires.Sub(sent) // a database raises d to the session's TTL
	e.Name, e.Token, e.Reused, e.Until = hold.Key.Name(), hold.Key.Token(), hold.Reused, l.log.Now()+time.Until(hold.Expires)
	defer l.recordGrant(held, e)()
	handle := func(err error) {
		if errors.Is(err, recipes.ErrLost) {
			lose(err)
		} else if err != nil {
			l.errorText(err)
		}
	}
	switch {
	case overruns && l.oneIn(2):
		e.Type = history.Abandoned
		l.log.Add(e)
		return false
	case overruns:
		handle(l.extendLate(ctx, client, hold, e))
	case l.oneIn(3):
		handle(c.useAttached(ctx, l, client, hold.Key, e))
	default:
		c.use(ctx, held, l, nil, func() {
			l.fencedWrite(held, e)
			if l.oneIn(4) { // so the hold sometimes expires
				handle(l.extend(ctx, client, hold.Key, c.duration(l), e))
			}
		})
	}
	if !again {
		l.releaseDetached(client, hold.Key, e)
	}
	return again
}

// releaseDetached releases a hold by its key or by its ID.
func (l *loop) releaseDetached(client detacher, key recipes.HoldKey, e history.Event) {
	l.release(e, func(ctx context.Context) error {
		if e.ID != "" && l.oneIn(3) && !l.calm.Load() {
			return l.cancelID(ctx, client, e)
		}
		released, err := client.ReleaseDetached(ctx, key)
		if err == nil && !released {
			return recipes.ErrLost
		}
		return err
	})
}

// useAttached works under an attached hold, and records when its context ends. It returns the error of AttachDetached.
func (c *combined) useAttached(ctx context.Context, l *loop, client detacher, key recipes.HoldKey, e history.Event) error {
	attachCtx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	end := e
	end.Type, end.Since, end.TTL = history.Attached, l.log.Now(), c.duration(l)
	if c.Pipelines { // the work's session then ends before the hold does
		end.TTL = c.Linger / 3
	}
	hold, err := client.AttachDetached(attachCtx, key, end.TTL)
	if err != nil {
		return err
	}
	start := end
	start.Type = history.Working
	l.log.Add(start)
	recorded := make(chan struct{})
	context.AfterFunc(hold.Context(), func() {
		defer close(recorded)
		if cause := context.Cause(hold.Context()); errors.Is(cause, recipes.ErrLost) {
			end.Err = cause.Error()
		}
		end.Until = l.log.Now() + time.Until(hold.Deadline())
		l.log.Add(end)
	})
	e.Token = hold.Token()
	if c.rarely(l, 4) && !l.calm.Load() { // gives a twin or an operator time to end the hold
		l.pause(hold.Context(), minPause, c.Linger/4)
	}
	c.use(ctx, hold.Context(), l, hold.Asked(), func() { l.fencedWrite(hold.Context(), e) })
	unlockCtx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	if err := hold.Unlock(unlockCtx); err != nil {
		l.errorText(err)
	}
	<-recorded
	return nil
}

// extendLate renews a hold within a few round trips of its expiry, and then relies on it for as long as a takeover would need.
func (l *loop) extendLate(ctx context.Context, client detacher, hold recipes.DetachedHold, e history.Event) error {
	const window = 128 * time.Millisecond
	retry.Sleep(ctx, time.Until(hold.Expires)-time.Duration(l.rand.Int64N(int64(window)>>l.rand.IntN(7))))
	err := l.extend(ctx, client, hold.Key, recipes.MinDetachedDuration, e)
	if err == nil {
		retry.Sleep(ctx, window)
	}
	return err
}

// extend renews a detached hold, and records a success.
func (l *loop) extend(ctx context.Context, client detacher, key recipes.HoldKey, d time.Duration, e history.Event) error {
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	e.Type, e.Since = history.Extended, l.log.Now()
	hold, err := client.RenewDetached(ctx, key, d)
	if err == nil {
		e.Until = l.log.Now() + time.Until(hold.Expires)
		l.log.Add(e)
	}
	return err
}
