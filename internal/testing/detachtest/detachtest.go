// Package detachtest has the conformance tests for detached holds, which packages recipetest and leasetest share.
package detachtest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// A Client is any of the clients in package recipes.
type Client interface {
	Engine() string
	Inspect(ctx context.Context, name string) (recipes.Object, error)
	AcquireDetached(ctx context.Context, name string, d time.Duration, opts *recipes.DetachedOptions) (recipes.DetachedHold, error)
	AcquireAnyDetached(ctx context.Context, names []string, d time.Duration, opts *recipes.DetachedOptions) (recipes.DetachedHold, error)
	FindDetached(ctx context.Context, id string, names ...string) (recipes.DetachedHold, error)
	CancelDetached(ctx context.Context, id string, names ...string) ([]string, int, error)
	RenewDetached(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.DetachedHold, error)
	ReleaseDetached(ctx context.Context, key recipes.HoldKey) (bool, error)
	Close() error
}

// TTL is the TTL that the clients of Expiry must have. It leaves a busy machine time to renew a hold of the same duration.
const TTL = 6 * time.Second

// First acquires a detached hold for an hour, or skips the test if the store does not support that.
func First(t *testing.T, c Client, name string) recipes.DetachedHold {
	t.Helper()
	hold, err := c.AcquireDetached(testwait.Context(t), name, time.Hour, &recipes.DetachedOptions{Label: "first"})
	if errors.Is(err, errors.ErrUnsupported) {
		require.NotRegexp(t, "etcd|zookeeper|sql|postgres|maria|red|memory", c.Engine())
		require.Empty(t, inspect(t, c, name).Entries)
		t.Skip(err)
	}
	require.NoError(t, err)
	return hold
}

func acquire(t *testing.T, c Client, name string, d time.Duration) recipes.DetachedHold {
	t.Helper()
	hold, err := c.AcquireDetached(testwait.Context(t), name, d, nil)
	require.NoError(t, err)
	return hold
}

func renew(t *testing.T, c Client, hold recipes.DetachedHold, d time.Duration) recipes.DetachedHold {
	t.Helper()
	renewed, err := c.RenewDetached(testwait.Context(t), hold.Key, d)
	require.NoError(t, err)
	require.Equal(t, hold.Key, renewed.Key)
	return renewed
}

func release(t *testing.T, c Client, hold recipes.DetachedHold) bool {
	t.Helper()
	released, err := c.ReleaseDetached(testwait.Context(t), hold.Key)
	require.NoError(t, err)
	return released
}

func inspect(t *testing.T, c Client, name string) recipes.Object {
	t.Helper()
	lock, err := c.Inspect(testwait.Context(t), name)
	require.NoError(t, err)
	return lock
}

func requireHeld(t *testing.T, c Client, hold recipes.DetachedHold) {
	t.Helper()
	holders := inspect(t, c, hold.Key.Name()).Holders()
	require.Len(t, holders, 1)
	require.Equal(t, hold.Key.Token(), holders[0].Token)
	require.Equal(t, hold.Expires.Truncate(time.Second), holders[0].Expires())
}

// requireEnded checks that the key of an ended hold does not affect the next one.
func requireEnded(t *testing.T, c Client, ended, next recipes.DetachedHold) {
	t.Helper()
	if ended.Key.Token() != 0 {
		require.Greater(t, next.Key.Token(), ended.Key.Token())
	}
	_, err := c.RenewDetached(testwait.Context(t), ended.Key, recipes.MaxDetachedDuration)
	require.ErrorIs(t, err, recipes.ErrLost)
	require.False(t, release(t, c, ended))
	requireHeld(t, c, next)
}

// Lifecycle follows holds that each step handles with another client, while a second caller waits.
func Lifecycle(t *testing.T, name string, open func() Client) {
	a, b, c := open(), open(), open()
	first := First(t, a, name)
	require.NoError(t, a.Close())
	requireHeld(t, b, first)
	require.Equal(t, "first", inspect(t, b, name).Holders()[0].Owner.Label)
	testwait.Eventually(t, "a conclusive attempt", func() bool {
		_, err := b.AcquireDetached(testwait.Context(t), name, time.Hour, &recipes.DetachedOptions{Try: true})
		require.Error(t, err)
		return errors.Is(err, recipes.ErrHeld)
	})
	waiter := locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		return b.AcquireDetached(ctx, name, time.Hour, nil)
	})

	var wg sync.WaitGroup
	for days := range 3 { // the longest of concurrent renewals wins
		wg.Go(func() {
			_, err := c.RenewDetached(testwait.Context(t), first.Key, recipes.MaxDetachedDuration-time.Duration(days)*24*time.Hour)
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	first = renew(t, c, first, time.Second)
	require.Greater(t, time.Until(first.Expires), recipes.MaxDetachedDuration-time.Hour)
	requireHeld(t, c, first)

	require.True(t, release(t, c, first))
	require.NoError(t, waiter.Wait(t).Err)
	requireEnded(t, c, first, waiter.Hold)
	require.True(t, release(t, c, waiter.Hold))
	require.Empty(t, inspect(t, c, name).Entries)
}

// Expiry checks that a hold ends after its duration and no sooner, and that renewals only extend it.
func Expiry(t *testing.T, prefix string, open func() Client) {
	a, b := open(), open()
	long := renew(t, a, First(t, a, prefix+"long"), time.Second)
	extended := renew(t, b, acquire(t, a, prefix+"extended", TTL), time.Hour)
	expiring := acquire(t, a, prefix+"expiring", TTL+time.Second)
	require.NoError(t, a.Close())

	next := acquire(t, b, prefix+"expiring", time.Hour)
	require.True(t, time.Now().After(expiring.Expires), "the lock was granted before the previous hold had expired")
	requireEnded(t, b, expiring, next)
	for _, hold := range []recipes.DetachedHold{long, extended, next} {
		requireHeld(t, b, hold)
		require.True(t, release(t, b, hold))
	}
}

// LostReplies loses a reply during each step. A link can lose only the next reply, so the losses are spread over time.
func LostReplies(t *testing.T, name string, c Client, loseReply func()) {
	require.True(t, release(t, c, First(t, c, name)))
	for round := range 4 {
		disturbed := func(step func()) {
			defer time.AfterFunc(time.Duration(round*round)*time.Millisecond, loseReply).Stop()
			step()
		}
		var hold recipes.DetachedHold
		disturbed(func() {
			testwait.Eventually(t, "the lock", func() bool {
				var err error
				hold, err = c.AcquireDetached(testwait.Context(t), name, time.Hour, nil)
				require.True(t, err == nil || recipes.Retryable(err), "%v", err)
				return err == nil
			})
		})
		disturbed(func() { hold = renew(t, c, hold, 2*time.Hour) })
		disturbed(func() { release(t, c, hold) })
		_, err := c.RenewDetached(testwait.Context(t), hold.Key, time.Hour)
		require.ErrorIs(t, err, recipes.ErrLost)
	}
}
