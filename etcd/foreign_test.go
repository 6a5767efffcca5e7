package etcd_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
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
	for _, key := range []string{
		"", "/", "//", "//lock/1", "//lock/job/1", "/lock", "/lock/", "/lock//", "/lock//1", "/lock/job", "/lock/job/", "/lock/job//1",
		"/lock/job/-1", "/lock/job/1/2", "/lock/job/ü", "/lock/%zz/1", "/lock/%41/1", "/lock/a b/1", "/lock/\xff\x00/1", "/lock/../1",
		"/tail", "/tail/lock", "/tail/lock/other", "/dedup/1.1", "/dedup/lock/job/1", "/void/1", "/void/lock/job/1", "/session/1", "/session/1/1", "/strange/job/1",
		"/register/job/1", "/register/job/value/1",
	} {
		put(t, client, "/lockctl"+key, "\xff{garbage", clientv3.WithLease(lease.ID))
	}
	put(t, client, "/lockctl/lock/job/value", "a value")
	put(t, client, "/lockctl/lock/job/1", strings.Repeat("x", 1<<20))
	for i := range 20 { // more than Enter reads
		put(t, client, fmt.Sprintf("/lockctl/lock/job/2-%x", i), "without a lease")
	}
	put(t, client, "/lockctl/tail/lock/job", "2-1") // a waiter would wait for this key forever

	early := startViewer(t, dial(t, "etcd://"+server.Addr(), nil))
	a, b := dial(t, "etcd://"+server.Addr(), nil), dial(t, "etcd://"+server.Addr(), nil)
	for range 2 { // in the second round, the driver has written the tail key
		hold, waiter := contend(t, a, b)
		early.until(t, "the watch to show both entries", func() bool { return early.locks["job"] == 2 })
		objects, err := b.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.Len(t, objects[0].Entries, 2)
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
	}
	unlock(t, locktest.Lock(t, mutex(t, b, "job").TryLock))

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
	put(t, client, "/lockctl/register/n/value", `{"value":7}`, clientv3.WithLease(lease.ID))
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
	server, c := startAndDial(t)
	hold := lock(t, c, "job")
	v := startViewer(t, c)
	v.until(t, "the watch to show the holder", func() bool { return v.locks["job"] == 1 })
	entries := keys(t, server, "/lockctl/lock/job/")
	require.Len(t, entries, 1)
	put(t, server.Client(t), entries[0], "garbage")
	suite.WaitForEntries(t, c, "job", 0)
	v.until(t, "the watch to show no entries", func() bool { return v.locks["job"] == 0 })
	unlock(t, hold)
}

// TestLargeQueueIsOrderedByCreation uses 3,000 entries, mostly from other programs, whose IDs are out of order.
func TestLargeQueueIsOrderedByCreation(t *testing.T) {
	t.Parallel()
	const entries, workers = 3000, 16
	const prefix = "/lockctl/lock/job/"
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx := context.Background()
	c := dial(t, "etcd://"+server.Addr(), nil)
	hold := lock(t, c, "job")
	lease, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	early := startViewer(t, dial(t, "etcd://"+server.Addr(), nil))

	var wg sync.WaitGroup
	for worker := range workers {
		wg.Go(func() {
			for i := worker + 1; i < entries; i += workers {
				name := fmt.Sprintf("%x", i*7919%100003) // unique
				if _, err := client.Put(ctx, prefix+name, "theirs", clientv3.WithLease(lease.ID)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	created, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	require.NoError(t, err)

	start := time.Now()
	lk, err := c.Inspect(ctx, "job")
	require.NoError(t, err)
	t.Logf("reading a queue of %d took %v", entries, time.Since(start).Round(time.Millisecond))
	require.Len(t, lk.Entries, entries)
	require.Equal(t, hold.Token(), lk.Entries[0].Token)
	for i, e := range lk.Entries {
		require.Equal(t, prefix+e.ID, string(created.Kvs[i].Key))
		if i > 0 {
			require.Greater(t, e.Token, lk.Entries[i-1].Token)
		}
	}
	early.until(t, "the watch to show all entries", func() bool { return early.locks["job"] == entries })
	late := startViewer(t, dial(t, "etcd://"+server.Addr(), nil))
	late.until(t, "the late watch to show all entries", func() bool { return late.locks["job"] == entries })

	waiter := lockAsync(ctx, mutex(t, c, "job"))
	suite.WaitForEntries(t, c, "job", entries+1)
	unlock(t, hold)
	_, err = client.Revoke(ctx, lease.ID)
	require.NoError(t, err)
	start = time.Now()
	unlock(t, waiter.Granted(t))
	t.Logf("acquired the lock %v after %d entries were deleted at once", time.Since(start).Round(time.Millisecond), entries-1)
	for _, v := range []*viewer{early, late} {
		v.until(t, "the watch to show an empty queue", func() bool { return v.locks["job"] == 0 })
	}
}
