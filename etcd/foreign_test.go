package etcd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// TestForeignKeysAreIgnored mixes foreign keys in with those of a lock and a register. They must neither block nor hide
// anything.
func TestForeignKeysAreIgnored(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), context.Background()
	lease, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	put := func(key, value string, opts ...clientv3.OpOption) {
		t.Helper()
		_, err := client.Put(ctx, "/lockctl"+key, value, opts...)
		require.NoError(t, err)
	}
	for _, key := range []string{
		"", "/", "//", "//lock/1", "//lock/job/1", "/lock", "/lock/", "/lock//", "/lock//1", "/lock/job", "/lock/job/", "/lock/job//1",
		"/lock/job/-1", "/lock/job/1/2", "/lock/job/ü", "/lock/%zz/1", "/lock/%41/1", "/lock/a b/1", "/lock/\xff\x00/1", "/lock/../1",
		"/tail", "/tail/lock", "/tail/lock/other", "/dedup/1.1", "/dedup/lock/job/1", "/void/1", "/void/lock/job/1", "/session/1", "/session/1/1", "/strange/job/1",
		"/register/job/1", "/register/job/value/1",
	} {
		put(key, "\xff{garbage", clientv3.WithLease(lease.ID))
	}
	put("/lock/job/value", "a value")
	put("/lock/job/1", strings.Repeat("x", 1<<20))
	for i := range 20 { // more than Enter reads
		put(fmt.Sprintf("/lock/job/2-%x", i), "without a lease")
	}
	put("/tail/lock/job", "2-1") // a waiter would wait for this key forever

	early := startViewer(t, dial(t, "etcd://"+server.Addr(), nil))
	a, b := dial(t, "etcd://"+server.Addr(), nil), dial(t, "etcd://"+server.Addr(), nil)
	for range 2 { // in the second round, the driver has written the tail key
		hold := lock(t, mutex(t, a, "job"))
		waiter := lockAsync(ctx, mutex(t, b, "job"))
		awaitQueueLen(t, a, 2)
		early.until(t, "the watch to show both entries", func() bool { return early.locks["job"] == 2 })
		objects, err := b.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.Len(t, objects[0].Entries, 2)
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
	}
	hold, err := mutex(t, b, "job").TryLock(ctx)
	require.NoError(t, err)
	unlock(t, hold)

	r, err := recipes.NewRegister[int](a, "job")
	require.NoError(t, err)
	for want := 1; want < 3; want++ {
		v, err := r.Update(ctx, func(n int) (int, error) { return n + 1, nil })
		require.NoError(t, err)
		require.Equal(t, want, v.Value)
	}
}

func TestUpdateDetachesRegisterFromForeignLease(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), context.Background()
	lease, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	_, err = client.Put(ctx, "/lockctl/register/n/value", `{"value":7}`, clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	r, err := recipes.NewRegister[int](dial(t, "etcd://"+server.Addr(), nil), "n")
	require.NoError(t, err)
	v, err := r.Update(ctx, func(n int) (int, error) { return n + 1, nil })
	require.NoError(t, err)
	require.Equal(t, 8, v.Value)
	_, err = client.Revoke(ctx, lease.ID)
	require.NoError(t, err)
	v, err = r.Get(ctx)
	require.NoError(t, err)
	require.Equal(t, 8, v.Value, "the value outlives the lease")
}

// TestOverwrittenEntryCountsAsDeleted overwrites a holder's entry without its lease. Watch must agree with List.
func TestOverwrittenEntryCountsAsDeleted(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	hold := lock(t, mutex(t, c, "job"))
	v := startViewer(t, c)
	v.until(t, "the watch to show the holder", func() bool { return v.locks["job"] == 1 })
	entries := keys(t, server, "/lockctl/lock/job/")
	require.Len(t, entries, 1)
	_, err := server.Client(t).Put(context.Background(), entries[0], "garbage")
	require.NoError(t, err)
	awaitQueueLen(t, c, 0)
	v.until(t, "the watch to show no entries", func() bool { return v.locks["job"] == 0 })
	unlock(t, hold)
}
