package ratelimit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A process spends all of a key's tokens and crashes. Prune must remove the key once its budget has been full for a
// minute, and no earlier.
func TestPruneWaitsUntilKeyHasRefilled(t *testing.T) {
	const unused = time.Minute
	for name, tc := range map[string]struct {
		config Config
		later  Config        // stored after the key was used
		after  time.Duration // the minimum time to refill
		within time.Duration // the allowance for leased tokens that may have been spent
	}{
		"bucket":            {config: Config{Rate: Rate{1, time.Second}, Burst: 30}, after: 30 * time.Second, within: 4 * time.Second},
		"exact":             {config: Config{Rate: Rate{1, time.Second}, Burst: 30, Mode: Exact}, after: 30 * time.Second, within: time.Second},
		"slack":             {config: Config{Rate: Rate{1, time.Second}, Burst: 30, Slack: 20}, after: 30 * time.Second, within: 4 * time.Second},
		"window with slack": {config: Config{Rate: Rate{30, time.Minute}, Policy: Window, Slack: 30}, after: time.Minute, within: 10 * time.Second},
		"window":            {config: Config{Rate: Rate{30, time.Minute}, Policy: Window}, after: time.Minute, within: 10 * time.Second},
		"burst raised":      {config: Config{Rate: Rate{1, time.Second}, Burst: 30}, later: Config{Rate: Rate{1, time.Second}, Burst: 50}, after: 50 * time.Second, within: 4 * time.Second},
		"rate raised":       {config: Config{Rate: Rate{1, time.Hour}, Burst: 30}, later: Config{Rate: Rate{1, time.Second}, Burst: 30}, after: 30 * time.Second, within: 4 * time.Second},
		"rate lowered":      {config: Config{Rate: Rate{30, time.Second}, Burst: 30}, later: Config{Rate: Rate{1, time.Second}, Burst: 30}, after: 30 * time.Second, within: 4 * time.Second},
		"burst lowered":     {config: Config{Rate: Rate{1, time.Second}, Burst: 30}, later: Config{Rate: Rate{1, time.Second}, Burst: 5}, after: 5 * time.Second, within: 4 * time.Second},
		"bucket to window":  {config: Config{Rate: Rate{1, time.Second}, Burst: 30}, later: Config{Rate: Rate{30, time.Minute}, Policy: Window}, after: time.Minute, within: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := memory.NewServer()
				client, crashing := newClient(t, server, nil), newClient(t, server, nil)
				l := mustNew(t, crashing, &Options{Config: tc.config})
				require.True(t, mustAllowN(t, l, "ann", 30).OK)
				spent := time.Now()
				require.NoError(t, crashing.Close())
				_ = l.Close(context.Background()) // fails to return its lease
				if tc.later.Rate != (Rate{}) {
					_, err := Set(t.Context(), client, "api", tc.later)
					require.NoError(t, err)
				}

				removed := 0
				for removed == 0 {
					require.LessOrEqual(t, time.Since(spent), unused+tc.after+tc.within)
					time.Sleep(time.Second / 4)
					n, err := Prune(t.Context(), client, "api", unused)
					require.NoError(t, err)
					removed = n
				}
				require.Equal(t, 1, removed)
				require.GreaterOrEqual(t, time.Since(spent), unused+tc.after)
				require.NoError(t, client.Close())
			})
		})
	}
}

// The key is pruned while the process that uses it is partitioned.
func TestPrunedKeyIsRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		client, using := newClient(t, server, nil), newClient(t, server, link)
		l := mustNew(t, using, &Options{Config: Config{Rate: PerSecond(10), Burst: 30}})
		take := func(n int64) bool { return mustAllowN(t, l, "ann", n).OK }
		require.True(t, take(30))
		link.StallBoth()
		time.Sleep(10 * time.Second)
		removed, err := Prune(t.Context(), client, "api", 0)
		require.NoError(t, err)
		require.Equal(t, 1, removed)
		link.Resume()
		for resumed := time.Now(); !take(30); time.Sleep(10 * time.Millisecond) {
			require.Less(t, time.Since(resumed), 5*time.Second)
		}
		require.False(t, take(1), "the recreated key should have only one burst")

		link.StallBoth()
		time.Sleep(10 * time.Second)
		removed, err = Prune(t.Context(), client, "api", 0)
		require.NoError(t, err)
		require.Equal(t, 1, removed)
		link.Resume()
		require.NoError(t, l.Close(t.Context()))
		s, err := Inspect(t.Context(), client, KeyName("api", "ann"))
		require.NoError(t, err)
		require.False(t, s.Set, "Close should not recreate the key")
		require.NoError(t, using.Close())
		require.NoError(t, client.Close())
	})
}

// The name of one limiter looks like a key of another.
func TestPruneSkipsNestedLimiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, memory.NewServer(), nil)
		_, err := Set(t.Context(), client, "shop", Config{Rate: PerSecond(1000)})
		require.NoError(t, err)
		_, err = Set(t.Context(), client, "shop/logins", Config{Rate: Rate{5, time.Hour}, Burst: 100})
		require.NoError(t, err)
		for _, key := range []string{"logins/ann", "ann"} {
			d, err := Take(t.Context(), client, "shop", key, 100, nil)
			require.NoError(t, err)
			require.True(t, d.OK)
		}
		d, err := Take(t.Context(), client, "shop/logins", "bob", 100, nil)
		require.NoError(t, err)
		require.True(t, d.OK)
		time.Sleep(10 * time.Second)
		removed, err := Prune(t.Context(), client, "shop", 0)
		require.NoError(t, err)
		require.Equal(t, 2, removed)
		d, err = Take(t.Context(), client, "shop/logins", "bob", 1, nil)
		require.NoError(t, err)
		require.False(t, d.OK, "pruning the outer limiter should not refill this key")
		require.NoError(t, client.Close())
	})
}

func TestLimiterRemovesItsIdleKeys(t *testing.T) {
	for _, config := range []Config{
		{Rate: PerSecond(1), Burst: 30}, {Rate: PerSecond(1), Burst: 30, Slack: 10}, {Rate: PerSecond(1), Burst: 30, Mode: Exact},
		{Rate: Rate{30, time.Minute}, Policy: Window}, {Rate: Rate{30, time.Minute}, Policy: Window, Slack: 10},
		{Rate: Rate{30, time.Minute}, Policy: Window, Mode: Exact},
	} {
		synctest.Test(t, func(t *testing.T) {
			client := newClient(t, memory.NewServer(), nil)
			l := mustNew(t, client, &Options{Config: config})
			require.True(t, mustAllowN(t, l, "ann", 30).OK)
			time.Sleep(70 * time.Second)
			s, err := Inspect(t.Context(), client, KeyName("api", "ann"))
			require.NoError(t, err)
			require.False(t, s.Set, "%+v", config)
			require.NoError(t, l.Close(t.Context()))
			require.NoError(t, client.Close())
		})
	}
}

func TestConfiguredKeyWorksWithoutLimiterConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, memory.NewServer(), nil)
		_, err := Set(t.Context(), client, KeyName("api", "ann"), Config{Rate: PerSecond(10), Burst: 3})
		require.NoError(t, err)
		d, err := Take(t.Context(), client, "api", "ann", 3, nil)
		require.NoError(t, err)
		require.True(t, d.OK)
		_, err = Take(t.Context(), client, "api", "bob", 1, nil)
		require.ErrorIs(t, err, ErrUnset)
		l := mustNew(t, client, nil)
		time.Sleep(time.Second)
		require.True(t, mustAllow(t, l, "ann").OK)
		_, err = l.Allow(t.Context(), "bob")
		require.ErrorIs(t, err, ErrUnset)
		require.NoError(t, l.Close(t.Context()))
		require.NoError(t, client.Close())
	})
}

func TestPruneInvalid(t *testing.T) {
	client := newClient(t, memory.NewServer(), nil)
	for name, unused := range map[string]time.Duration{"": 0, "a\nb": 0, "api": -1} {
		_, err := Prune(t.Context(), client, name, unused)
		require.ErrorIs(t, err, recipes.ErrInvalid, name)
	}
	require.NoError(t, client.Close())
	_, err := Prune(t.Context(), client, "api", 0)
	require.ErrorIs(t, err, recipes.ErrClosed)
}
