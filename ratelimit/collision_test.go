package ratelimit

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	apiLimit   = Config{Rate: Rate{1, time.Hour}, Burst: 10}
	adminLimit = Config{Rate: Rate{1, time.Hour}, Burst: 3}
)

// open returns a limiter with any name.
func (f *keyFixture) open(name string, config Config) *Limiter {
	l, err := New(f.observer, name, &Options{Config: config})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { require.NoError(f.t, l.Close(context.Background())) })
	return l
}

func (f *keyFixture) set(name string, config Config) {
	_, err := Set(f.t.Context(), f.observer, name, config)
	require.NoError(f.t, err)
}

// drainKey returns the number of tokens that a key had.
func drainKey(t *testing.T, l *Limiter, key string) (n int) {
	for mustAllow(t, l, key).OK {
		n++
	}
	return n
}

func TestKeyAndLimiterHaveSeparateBudgets(t *testing.T) {
	withKeyFixture(t, "limiter from Set", func(t *testing.T, f *keyFixture) {
		f.set("api/admin", adminLimit)
		api, admin := f.open("api", apiLimit), f.open("api/admin", Config{})
		mustAllow(t, admin, "")
		require.Equal(t, 3, drainKey(t, api, "admin"), "the settings are also the key's override")
		require.Zero(t, drainKey(t, f.open("api", apiLimit), "admin"), "processes share the displaced budget")
		require.Equal(t, 2, drainKey(t, admin, ""))

		f.set("api/admin", Config{Rate: PerSecond(1), Burst: 7})
		time.Sleep(time.Minute)
		require.EqualValues(t, 7, mustAllow(t, api, "admin").Limit)
		require.NoError(t, Remove(t.Context(), f.observer, "api/admin"))
		time.Sleep(time.Minute)
		require.Equal(t, 10, drainKey(t, api, "admin"))
	})
	withKeyFixture(t, "limiter from a program", func(t *testing.T, f *keyFixture) {
		api, admin := f.open("api", apiLimit), f.open("api/admin", adminLimit)
		mustAllow(t, api, "first") // the next key is written blind
		mustAllow(t, admin, "")
		require.Equal(t, 10, drainKey(t, api, "admin"))
		require.Equal(t, 2, drainKey(t, admin, ""))
		time.Sleep(24 * time.Hour)
		require.Equal(t, 1, f.stored(), "the cleaner deletes only the keys")
	})
	withKeyFixture(t, "key first", func(t *testing.T, f *keyFixture) {
		api, admin := f.open("api", apiLimit), f.open("api/admin", adminLimit)
		mustAllow(t, api, "admin")
		require.EqualValues(t, 3, mustAllow(t, admin, "ann").Limit)
		time.Sleep(24 * time.Hour)
		require.Equal(t, 1, f.stored(), "the cleaner spares the limiter")
		require.Equal(t, 10, drainKey(t, api, "admin"))
		require.Equal(t, 3, drainKey(t, admin, ""))
	})
	withKeyFixture(t, "override drained first", func(t *testing.T, f *keyFixture) {
		f.set("api/admin", adminLimit)
		api, admin := f.open("api", apiLimit), f.open("api/admin", Config{})
		require.Equal(t, 3, drainKey(t, api, "admin"))
		refusal, err := Take(t.Context(), f.observer, "api/admin", "", 1, nil)
		require.NoError(t, err)
		require.False(t, refusal.OK)
		time.Sleep(4 * time.Hour)
		require.Equal(t, 3, drainKey(t, api, "admin"))
		require.Equal(t, 3, drainKey(t, admin, ""), "even a refusal claims the record")
	})
	withKeyFixture(t, "limiter that only its keys use", func(t *testing.T, f *keyFixture) {
		admin := f.open("api/admin", adminLimit)
		mustAllow(t, admin, "ann")
		mustAllow(t, f.open("api", apiLimit), "admin")
		state, err := Inspect(t.Context(), f.observer, "api/admin")
		require.NoError(t, err)
		require.EqualValues(t, 3, state.Config.Burst)
	})
	withKeyFixture(t, "larger override of an unset limiter", func(t *testing.T, f *keyFixture) {
		f.set("api/vip", Config{Rate: apiLimit.Rate, Burst: 40})
		mustAllow(t, f.open("api/vip", Config{}), "")
		d, err := Take(t.Context(), f.observer, "api", "vip", 40, nil)
		require.NoError(t, err)
		require.True(t, d.OK)
	})
	withKeyFixture(t, "override removed", func(t *testing.T, f *keyFixture) {
		f.set("api/admin", adminLimit)
		mustAllow(t, f.open("api/admin", Config{}), "")
		api := f.open("api", apiLimit)
		for range 2 { // the second round finds that no other process writes, so the third could skip its read
			require.EqualValues(t, 3, mustAllow(t, api, "admin").Limit)
			time.Sleep(time.Second)
		}
		require.NoError(t, Remove(t.Context(), f.observer, "api/admin"))
		mustAllow(t, f.open("api/admin", adminLimit), "")
		require.EqualValues(t, 10, mustAllow(t, api, "admin").Limit)
	})
	withKeyFixture(t, "key recreates a removed limiter", func(t *testing.T, f *keyFixture) {
		admin := f.open("api/admin", adminLimit)
		mustAllow(t, admin, "ann")
		require.NoError(t, Remove(t.Context(), f.observer, "api/admin"))
		mustAllow(t, f.open("api", apiLimit), "admin")
		time.Sleep(2 * maintenanceInterval)
		require.EqualValues(t, 3, mustAllow(t, admin, "bob").Limit)
	})
	withKeyFixture(t, "key by its full name", func(t *testing.T, f *keyFixture) {
		api := f.open("api", apiLimit)
		mustAllow(t, api, "a/b")
		mustAllow(t, f.open("api/a/b", Config{}), "")
		require.Equal(t, 8, drainKey(t, api, "a/b"))
	})
}

func TestKeysOfNestedLimitersHaveSeparateBudgets(t *testing.T) {
	withKeyFixture(t, "longer name first", func(t *testing.T, f *keyFixture) {
		api, admin := f.open("api", apiLimit), f.open("api/admin", adminLimit)
		mustAllow(t, admin, "ann")
		require.Equal(t, 10, drainKey(t, api, "admin/ann"))
		require.Equal(t, 2, drainKey(t, admin, "ann"))
	})
	withKeyFixture(t, "shorter name first", func(t *testing.T, f *keyFixture) {
		require.Equal(t, 10, drainKey(t, f.open("api", apiLimit), "admin/ann"))
		require.Equal(t, 3, drainKey(t, f.open("api/admin", adminLimit), "ann"))
	})
	withKeyFixture(t, "written by an older release", func(t *testing.T, f *keyFixture) {
		admin := f.open("api/admin", adminLimit)
		require.Equal(t, 3, drainKey(t, admin, "ann"))
		_, err := admin.loadedBucket("ann").syncer.replica.reg.Update(t.Context(), func(s record) (record, error) {
			s.Parent, s.Exclusive = "api", false
			return s, nil
		})
		require.NoError(t, err)
		require.Zero(t, drainKey(t, f.open("api/admin", adminLimit), "ann"), "spent tokens stay spent")
	})
}
