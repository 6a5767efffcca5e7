package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// A detacher is a queue client or a lease client.
type detacher interface {
	AcquireDetached(ctx context.Context, name string, d time.Duration, opts *recipes.DetachedOptions) (recipes.DetachedHold, error)
	RenewDetached(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.DetachedHold, error)
	ReleaseDetached(ctx context.Context, key recipes.HoldKey) (released bool, err error)
}

// detached returns an action for a detached hold that is renewed at random, and so sometimes expires.
func (c *combined) detached(client detacher) action {
	return func(ctx context.Context, l *loop) {
		duration := func() time.Duration {
			return max(recipes.MinDetachedDuration, time.Duration(l.rand.Int64N(int64(c.Linger/4))))
		}
		e, waitCtx, cancel := l.begin(ctx, history.Event{Kind: history.Detached, Name: c.Name})
		defer cancel()
		hold, err := client.AcquireDetached(waitCtx, c.Name, duration(), &recipes.DetachedOptions{Try: l.oneIn(4)})
		if err != nil {
			l.recordFailure(ctx, e, err)
			return
		}
		held, lose := context.WithCancelCause(context.Background())
		defer lose(nil)
		e.Token, e.Until = hold.Key.Token(), l.log.Now()+time.Until(hold.Expires)
		defer l.recordGrant(held, e)()
		c.use(ctx, held, l, nil, func() {
			if l.fencedWrite(held, e); !l.oneIn(4) {
				return
			}
			if err := l.extend(ctx, client, hold.Key, duration(), e); errors.Is(err, recipes.ErrLost) {
				lose(err)
			} else if err != nil {
				l.errorText(err)
			}
		})
		l.release(e, func(ctx context.Context) error {
			released, err := client.ReleaseDetached(ctx, hold.Key)
			if err == nil && !released {
				return recipes.ErrLost
			}
			return err
		})
	}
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
