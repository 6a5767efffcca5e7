package etcd_test

import (
	"fmt"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/batchtest"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestEveryBatchHonorsServerLimits(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--max-txn-ops=16", "--max-request-bytes=8192"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			addr := etcdtest.StartInstalled(t, flag)
			batchtest.Run(t, func(t *testing.T) *recipes.Client { return dial(t, "etcd://"+addr+"/"+path.Base(t.Name()), nil) })
		})
	}
}

// Some of these batches would fit into a transaction without their tombstones.
func TestDeleteBatchHonorsServerLimit(t *testing.T) {
	t.Parallel()
	client, ctx := newEtcdClient(t, etcdtest.StartInstalled(t, "--max-txn-ops", "16")), testwait.Context(t)
	for _, n := range []int{14, 15, 16, 40} {
		root := fmt.Sprint("/", n)
		store := etcd.NewStore(client, root, quiet.TTL, quiet.Timeout)
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		etcd.SetSweepOdds(store, 1<<30)
		old := make([]driver.Entry, n)
		for i := range old {
			var err error
			old[i], err = store.Swap(ctx, driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: fmt.Sprint(i)}}, []byte("1"))
			require.NoError(t, err)
		}
		deleted, err := store.(driver.BatchDeleter).DeleteBatch(ctx, old)
		require.NoError(t, err)
		require.NotContains(t, deleted, false)
		tombstones, err := client.Get(ctx, root+"/"+driver.SpaceRegister+"/!/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(t, err)
		require.EqualValues(t, n, tombstones.Count)
		require.LessOrEqual(t, tombstones.Header.Revision-int64(old[n-1].Version), int64(n/4+1), "commits")
	}
}
