package redis_test

import (
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
)

// soleKey returns the only key that matches the pattern.
func soleKey(t testing.TB, admin *goredis.Client, pattern string) string {
	t.Helper()
	keys := admin.Keys(testContext(t), pattern).Val()
	require.Len(t, keys, 1)
	return keys[0]
}

// TestMalformedMetadataIsTolerated corrupts the metadata of held locks and of a free one. All locks must still be
// listed, renewed and released.
func TestMalformedMetadataIsTolerated(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin, c := server.Client(t), dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	long := strings.Repeat("x", 300_000)
	ctx := testContext(t)
	setFields := func(fields ...any) func(string) error {
		return func(key string) error { return admin.HSet(ctx, key, fields...).Err() }
	}
	malformed := map[string]func(metadataKey string) error{
		"type":     func(key string) error { return admin.Set(ctx, key, "text", time.Hour).Err() },
		"gone":     func(key string) error { return admin.Del(ctx, key).Err() },
		"token":    setFields("token", "1e300"),
		"negative": setFields("token", "-1", "since", "-1"),
		"time":     setFields("since", "9000000000000000000"),
		"id":       setFields("id", long),
		"long":     setFields("token", long, "since", long, "value", long),
		"bytes":    setFields("value", "\xff\x00"),
	}
	holds, metadataKeys := map[string]*recipes.Hold{}, map[string]string{}
	for name, corrupt := range malformed {
		holds[name] = fencedLock(t, c, name)
		metadataKeys[name] = soleKey(t, admin, "*note:locks:"+name)
		require.NoError(t, corrupt(metadataKeys[name]))
	}
	holds["good"] = fencedLock(t, c, "good")
	objects, err := c.Objects(testContext(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, len(holds))
	for _, o := range objects {
		e := o.Entries[0]
		require.Equal(t, holds[o.Name].SessionID(), e.ID)
		require.Less(t, len(e.Value), 1000)
		_, err := e.Since.MarshalJSON()
		require.NoError(t, err)
	}
	_, err = mutex(t, c, "type").TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	for name, h := range holds {
		require.NoError(t, h.Publish(testContext(t), "renewed"), name)
		require.NoError(t, h.Unlock(testContext(t)), name)
	}
	require.NoError(t, admin.Set(testContext(t), metadataKeys["type"], "text", 0).Err())
	require.NoError(t, fencedLock(t, c, "type").Unlock(testContext(t)))
}

func TestMalformedCounterKeepsTokensIncreasing(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin, c := server.Client(t), dial(t, "redis://"+server.Addr(), nil)
	lockOnce := func() uint64 {
		h := fencedLock(t, c, "a")
		require.NoError(t, h.Unlock(testContext(t)))
		return h.Token()
	}
	last := lockOnce()
	counter := soleKey(t, admin, "*")
	for _, malformed := range []string{"text", "", "1e300", "inf", "nan", "-5", "0x7fffffffffffffff", "9223372036854775807", "99999999999999999999", "1.5", strings.Repeat("9", 300_000)} {
		require.NoError(t, admin.Set(testContext(t), counter, malformed, 0).Err())
		now := lockOnce()
		require.Greater(t, now, last, malformed)
		require.Less(t, now, uint64(1)<<52, "the counter restarts from the clock")
		last = now
	}
	require.NoError(t, admin.Del(testContext(t), counter).Err())
	require.NoError(t, admin.LPush(testContext(t), counter, "a list").Err())
	require.Greater(t, lockOnce(), last)

	// Lua's numbers are exact up to 2^53.
	for _, ahead := range []uint64{1<<53 - 2, 1<<60 - 1, 10_000_000_999_999_998, 1_234_567_890_999_999_998, 1<<63 - 5} {
		require.NoError(t, admin.Set(testContext(t), counter, ahead, 0).Err())
		for i := range uint64(3) {
			require.Equal(t, ahead+1+i, lockOnce())
		}
	}
	_, err := mutex(t, c, "a").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, counter)
}
