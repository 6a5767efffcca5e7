package redis_test

import (
	"context"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
)

// soleHolder returns the only entry of a lock.
func soleHolder(t testing.TB, c interface {
	Inspect(ctx context.Context, name string) (recipes.Object, error)
}, name string,
) recipes.Entry {
	t.Helper()
	o, err := c.Inspect(testContext(t), name)
	require.NoError(t, err)
	require.Len(t, o.Entries, 1)
	return o.Entries[0]
}

// TestBreakRefusesApplicationData puts foreign keys where locks would be. They must block the lock without revealing
// their contents, and only a key that could be a lock may be broken.
func TestBreakRefusesApplicationData(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	c := dial(t, "redis://"+server.Addr(), nil)
	long := strings.Repeat("secret", 1000)
	require.NoError(t, admin.Set(testContext(t), "cart:17", "secret", 0).Err())
	require.NoError(t, admin.HSet(testContext(t), "hash", "secret", "1").Err())
	require.NoError(t, admin.Expire(testContext(t), "hash", time.Hour).Err())
	for name, wantErr := range map[string]string{"cart:17": "a key without an expiry", "hash": "a non-string key"} {
		_, err := mutex(t, c, name).TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.ErrorContains(t, err, "another program: "+wantErr)
		holder := soleHolder(t, c, name)
		require.NotContains(t, holder.ID+string(holder.Value)+err.Error(), "secret")
		require.Contains(t, string(holder.Value), wantErr)
		err = c.BreakNow(testContext(t), name, holder)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, wantErr)
	}
	require.ErrorIs(t, c.BreakNow(testContext(t), "cart:17", recipes.Entry{ID: "secret"}), recipes.ErrInvalid, "even with the key's value as the ID")
	require.ErrorIs(t, c.BreakNow(testContext(t), "cart:17", recipes.Entry{ID: "other"}), recipes.ErrConflict)
	require.Equal(t, "secret", admin.Get(testContext(t), "cart:17").Val())
	require.Equal(t, "1", admin.HGet(testContext(t), "hash", "secret").Val())

	for _, id := range []string{"id of another library", "\x00\xff", long, ""} {
		require.NoError(t, admin.Set(testContext(t), "other", id, time.Hour).Err())
		holder := soleHolder(t, c, "other")
		require.Less(t, len(holder.ID), 50)
		require.NoError(t, c.BreakNow(testContext(t), "other", holder))
		require.ErrorIs(t, admin.Get(testContext(t), "other").Err(), goredis.Nil)
	}
}

func TestRedlockBreakRefusesApplicationData(t *testing.T) {
	t.Parallel()
	n := newRedlockFixture(t)
	for _, s := range n.servers {
		require.NoError(t, s.Client(t).Set(testContext(t), "cart:17", "secret", 0).Err())
	}
	c := n.dial(t, nil, quiet.TTL)
	require.ErrorIs(t, tryUnfenced(t, c, "cart:17"), recipes.ErrHeld)
	err := c.BreakNow(testContext(t), "cart:17", soleHolder(t, c, "cart:17"))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "invalid input: name refers to a key without an expiry")
	require.Equal(t, "secret,secret,secret,secret,secret", strings.Join(n.holders(t, "cart:17"), ","))
}
