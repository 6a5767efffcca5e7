package etcd_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
)

// TestLargeQueueIsOrderedByCreation uses 3,000 entries, mostly from other programs, whose IDs are out of order.
func TestLargeQueueIsOrderedByCreation(t *testing.T) {
	t.Parallel()
	const entries, workers = 3000, 16
	const prefix = "/lockctl/lock/job/"
	server := etcdtest.Start(t)
	client := server.Client(t)
	ctx := context.Background()
	c := dial(t, "etcd://"+server.Addr(), nil)
	hold := lock(t, mutex(t, c, "job"))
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
	awaitQueueLen(t, c, entries+1)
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
