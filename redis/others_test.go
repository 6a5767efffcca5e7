package redis_test

import (
	"context"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
)

// inspected is the only holder of a lock.
func inspected(t testing.TB, c interface {
	Inspect(ctx context.Context, name string) (recipes.Object, error)
}, name string,
) recipes.Entry {
	t.Helper()
	o, err := c.Inspect(within(t), name)
	require.NoError(t, err)
	require.Len(t, o.Entries, 1)
	return o.Entries[0]
}

// TestBreakData has keys of other programs where a lock would be: they exclude, nothing is told of what is in
// them, and only one that could be a lock can be broken.
func TestBreakData(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	direct := server.Client(t)
	c := dial(t, "redis://"+server.Addr(), nil)
	long := strings.Repeat("secret", 1000)
	require.NoError(t, direct.Set(within(t), "cart:17", "secret", 0).Err())
	require.NoError(t, direct.HSet(within(t), "hash", "secret", "1").Err())
	require.NoError(t, direct.Expire(within(t), "hash", time.Hour).Err())
	for name, says := range map[string]string{"cart:17": "a key without an expiry", "hash": "a non-string key"} {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		_, err = m.TryLock(within(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.ErrorContains(t, err, "another program: "+says)
		holder := inspected(t, c, name)
		require.NotContains(t, holder.ID+string(holder.Value)+err.Error(), "secret")
		require.Contains(t, string(holder.Value), says)
		err = c.Break(within(t), name, holder)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, says)
	}
	require.ErrorIs(t, c.Break(within(t), "cart:17", recipes.Entry{ID: "secret"}), recipes.ErrInvalid, "also for who knows what is in it")
	require.ErrorIs(t, c.Break(within(t), "cart:17", recipes.Entry{ID: "other"}), recipes.ErrConflict)
	require.Equal(t, "secret", direct.Get(within(t), "cart:17").Val())
	require.Equal(t, "1", direct.HGet(within(t), "hash", "secret").Val())

	for _, id := range []string{"id of another library", "\x00\xff", long, ""} {
		require.NoError(t, direct.Set(within(t), "other", id, time.Hour).Err())
		holder := inspected(t, c, "other")
		require.Less(t, len(holder.ID), 50)
		require.NoError(t, c.Break(within(t), "other", holder))
		require.ErrorIs(t, direct.Get(within(t), "other").Err(), goredis.Nil)
	}
}

// TestRedlockBreakData is the same for Redlock.
func TestRedlockBreakData(t *testing.T) {
	t.Parallel()
	n := startNodes(t)
	for _, s := range n.servers {
		require.NoError(t, s.Client(t).Set(within(t), "cart:17", "secret", 0).Err())
	}
	c := n.dial(t, nil, calmTTL)
	require.ErrorIs(t, tryLock(t, c, "cart:17"), recipes.ErrHeld)
	err := c.Break(within(t), "cart:17", inspected(t, c, "cart:17"))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "invalid input: name refers to a key without an expiry")
	require.Equal(t, "secret,secret,secret,secret,secret", strings.Join(n.holders(t, "cart:17"), ","))
}
