package ratelimit

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An expiringStore implements driver.Expirer with timers, which outlive its client.
type expiringStore struct {
	driver.Store
	t       *testing.T
	backend driver.Store
}

func (expiringStore) Expires(space string) bool { return space == driver.SpaceRate }

func (s expiringStore) SwapExpiring(ctx context.Context, old driver.Entry, value []byte, ttl time.Duration) (driver.Entry, error) {
	written, err := s.Swap(ctx, old, value)
	if err == nil {
		timer := time.AfterFunc(ttl, func() { _, _ = s.backend.Swap(context.Background(), written, nil) }) // fails after another write
		s.t.Cleanup(func() { timer.Stop() })
	}
	return written, err
}

// joinExpiring returns a limiter whose backend expires keys. Its client is traced, which wraps the store.
func (f *keyFixture) joinExpiring(config Config) *Limiter {
	store := expiringStore{newStore(f.t, f.server, nil), f.t, newStore(f.t, f.server, nil)}
	client, err := recipes.NewClient(store, &recipes.ClientOptions{Trace: &recipes.Trace{Requested: func(context.Context, recipes.RequestInfo) {}}})
	require.NoError(f.t, err)
	l := mustNew(f.t, client, &Options{Config: config})
	f.t.Cleanup(func() {
		require.NoError(f.t, l.Close(context.Background()))
		require.NoError(f.t, client.Close())
		require.NoError(f.t, store.backend.Close())
	})
	return l
}

func TestAbandonedKeyExpires(t *testing.T) {
	for name, config := range map[string]Config{
		"bucket": {Rate: Rate{30, time.Minute}, Burst: 30}, "window": {Rate: Rate{30, time.Minute}, Policy: Window},
	} {
		withKeyFixture(t, name, func(t *testing.T, f *keyFixture) {
			l := f.joinExpiring(config)
			require.True(t, mustAllow(t, l, "").OK)
			require.True(t, mustAllowN(t, l, "ann", 30).OK)
			require.NoError(t, l.Close(t.Context()))
			f.requireDeletedAfter(time.Minute+expiryMargin, time.Second)
			state, err := Inspect(t.Context(), f.observer, "api")
			require.NoError(t, err)
			require.True(t, state.Set, "the limiter's configuration should stay")
		})
	}
}

func TestConfiguredKeyDoesNotExpire(t *testing.T) {
	withKeyFixture(t, "configured", func(t *testing.T, f *keyFixture) {
		config := Config{Rate: PerSecond(1)}
		_, err := Set(t.Context(), f.observer, "api/ann", config)
		require.NoError(t, err)
		require.True(t, mustAllow(t, f.joinExpiring(config), "ann").OK)
		time.Sleep(time.Hour)
		require.Equal(t, 1, f.stored())
	})
}

func TestLowerRatePostponesExpiry(t *testing.T) {
	withKeyFixture(t, "lowered", func(t *testing.T, f *keyFixture) {
		l := f.joinExpiring(Config{Rate: PerSecond(3), Burst: 30})
		require.True(t, mustAllowN(t, l, "ann", 30).OK)
		time.Sleep(5 * time.Second)
		_, err := Set(t.Context(), f.observer, "api", Config{Rate: Rate{1, time.Minute}, Burst: 30})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, l.Close(t.Context()))
		d, err := Take(t.Context(), f.observer, "api", "ann", 2, nil)
		require.NoError(t, err)
		require.False(t, d.OK, "only one token has been refilled")
		f.requireDeletedAfter(29*time.Minute, time.Minute)
	})
}
