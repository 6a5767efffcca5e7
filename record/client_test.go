package record_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// TestReplayFromEtcdIsIdempotent runs two writers against etcd and rewinds their position, as a crash might. No hold
// may be recorded twice, and open holds must stay open.
func TestReplayFromEtcdIsIdempotent(t *testing.T) {
	t.Parallel()
	c, err := etcd.Dial(t.Context(), "etcd://"+etcdtest.Start(t).Addr(), &etcd.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	db := openSQLite(t)
	r := database{dialect: record.SQLite}.record(t, db, nil)
	lock := func(name string) *recipes.Hold {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		return locktest.Lock(t, m.Lock)
	}
	follow := func(until func() bool) {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 2)
		for range cap(done) {
			go func() { done <- r.Follow(ctx, "etcd", c) }()
		}
		testwait.Eventually(t, "the holds to be recorded", until)
		cancel()
		for range cap(done) {
			require.ErrorIs(t, <-done, context.Canceled)
		}
	}
	ended := func(name string) bool {
		found := holds(t, r, record.Query{Name: name, Limit: 1})
		return len(found) == 1 && !found[0].Ended.IsZero()
	}
	cycle := func(name string) { require.NoError(t, lock(name).Unlock(t.Context())) }

	gone := lock("gone")
	follow(func() bool { return len(holds(t, r, record.Query{Name: "gone"})) == 1 })
	cycle("first")
	follow(func() bool { return ended("first") })
	var revision, at int64
	require.NoError(t, db.QueryRow("SELECT revision, at FROM lockctl_backends").Scan(&revision, &at))
	require.NotZero(t, revision)

	require.NoError(t, gone.Unlock(t.Context()))
	const many = 1200 // more than etcd sends in one response
	for range many {
		cycle("often")
	}
	held := lock("held")
	cycle("last")
	follow(func() bool { return ended("last") })
	for range 2 {
		require.Len(t, holds(t, r, record.Query{Name: "often", Limit: -1}), many)
		require.True(t, ended("gone"))
		require.False(t, ended("held"))
		_, err = db.Exec("UPDATE lockctl_backends SET revision = ?, at = ?", revision, at)
		require.NoError(t, err)
		cycle("again")
		follow(func() bool { return ended("again") })
	}
	require.NoError(t, held.Unlock(t.Context()))
}
