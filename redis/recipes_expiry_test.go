package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestIdleLimiterKeysExpire checks that nothing is left of a limiter's keys, although no client is running.
func TestIdleLimiterKeysExpire(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	ctx, admin, c := t.Context(), server.Client(t), dialRecipes(t, "redis://"+server.Addr(), nil)
	o := &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(10)}}
	take := func(key string) {
		d, err := ratelimit.Take(ctx, c, "api", key, 1, o)
		require.NoError(t, err)
		require.True(t, d.OK)
	}
	take("configured")
	_, err := ratelimit.Set(ctx, c, "api/configured", o.Config)
	require.NoError(t, err)
	take("configured")
	for i := range 20 {
		take(fmt.Sprint(i % 10))
	}
	require.Len(t, objectNames(t, c), 12)
	require.NoError(t, c.Close())

	const base = "{0}lockctl:recipes:#"
	want := []string{base + "data", base + "index", base + "rate api ", base + "rate api/configured "}
	require.Eventually(t, func() bool { return admin.DBSize(ctx).Val() <= int64(len(want)) }, 2*time.Minute, 100*time.Millisecond)
	require.ElementsMatch(t, want, admin.Keys(ctx, "*").Val())
	require.Equal(t, []string{"rate api ", "rate api/configured "}, admin.ZRange(ctx, base+"index", 0, -1).Val())
	require.ElementsMatch(t, []string{"revision", "spaces", "log:rate"}, admin.HKeys(ctx, base+"data").Val())
}

// TestExpiryIsReported checks that watches see each expiry once and in order, and that Prune then cleans up the index.
func TestExpiryIsReported(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const keys = 600 // several pages
	server := redisserver.Start(t)
	ctx, ops, admin := t.Context(), opsOf(t, server), server.Client(t)
	cursor, versions := cursorOf(t, ops), map[string]uint64{}
	for i := range keys {
		create(t, ops, driver.SpaceRate, fmt.Sprint(i), time.Millisecond)
	}
	eventually(t, "the keys to expire", func() bool {
		snapshot, err := ops.Read(ctx, everything)
		return err == nil && len(snapshot.Rows) == 0
	})
	version := create(t, ops, driver.SpaceRate, "0", time.Hour)
	for _, want := range []int{2*keys + 1, 0} {
		batch, err := ops.Changes(ctx, everything, cursor)
		require.NoError(t, err)
		require.Len(t, batch.Changes, want)
		for _, c := range batch.Changes {
			require.Equal(t, versions[c.Queue.Name], c.Replaces)
			versions[c.Queue.Name] = c.Version
			if c.Kind == txstore.Delete {
				delete(versions, c.Queue.Name)
			}
		}
		cursor = batch.Cursor
	}
	require.Equal(t, map[string]uint64{"0": version}, versions)

	index := soleKey(t, admin, "*#expiring")
	require.Eventually(t, func() bool { return ops.Prune(ctx) == nil && admin.ZCard(ctx, index).Val() <= 2 }, 2*time.Minute, time.Second)
	members := admin.ZRange(ctx, index, 0, -1).Val()
	require.Len(t, members, 2)
	require.True(t, strings.HasSuffix(members[0], fmt.Sprintf(" %d rate 0 ", version)), members[0])
	require.Equal(t, "rate 0 ", members[1])
}
