package etcd_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestDeleteBatchHonorsServerLimit(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	trace := &recipes.Trace{Requested: func(context.Context, recipes.RequestInfo) { requests.Add(1) }}
	url := "etcd://" + etcdtest.StartInstalled(t, "--max-txn-ops", "16")
	c, ctx := dial(t, url, &etcd.Options{Client: recipes.ClientOptions{Trace: trace}}), testwait.Context(t)
	for registers, want := range map[int]int64{10: 1, 20: 1 + 20} {
		var refs []recipes.SnapshotRef
		for i := range registers {
			r, err := recipes.NewRegister[int](c, fmt.Sprint(i))
			require.NoError(t, err)
			snap, err := r.Empty().Swap(ctx, i)
			require.NoError(t, err)
			refs = append(refs, snap.Ref())
		}
		requests.Store(0)
		deleted, err := c.DeleteSnapshots(ctx, refs)
		require.NoError(t, err)
		require.NotContains(t, deleted, false)
		require.Equal(t, want, requests.Load(), "requests for %d registers", registers)
	}
}
