package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// TestPartitionMemberRejoinsAfterKeyIsDeleted checks that the member first stops its work, because the others consider
// it gone.
func TestPartitionMemberRejoinsAfterKeyIsDeleted(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client := server.Client(t)
	reported, start := make(chan error, 2), make(chan int, 2)
	p, err := dial(t, "etcd://"+server.Addr(), nil).Partition("jobs", 1, &recipes.PartitionOptions{
		Settle: time.Millisecond, OnError: func(err error) { reported <- err },
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- p.Run(ctx, func(ctx context.Context, shard *recipes.Shard) error {
			start <- shard.Index()
			<-ctx.Done()
			return nil
		})
	}()
	<-start
	removed, err := client.Delete(ctx, "/lockctl/partition/jobs/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Equal(t, int64(1), removed.Deleted)
	var lost *recipes.LostError
	require.ErrorAs(t, <-reported, &lost)
	require.Equal(t, recipes.LostBroken, lost.Reason)
	<-start
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)
	left, err := client.Get(context.Background(), "/lockctl/shard/", clientv3.WithPrefix())
	require.NoError(t, err)
	require.Empty(t, left.Kvs)
}

// TestFirstWriteIsNotRepeatedAfterDelete drops the reply to a register's first write, and deletes the value before the
// writer can check the outcome.
func TestFirstWriteIsNotRepeatedAfterDelete(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	server := startHarness(t)
	link := server.Link(t)
	open := func(o recipetest.Options) *recipes.Register[int] {
		o.Root = "/removed"
		c := server.Open(t, o)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		r, err := recipes.NewRegister[int](c, "value")
		require.NoError(t, err)
		return r
	}
	a, b := open(recipetest.Options{Link: link}), open(recipetest.Options{})
	none, err := a.Snapshot(ctx)
	require.NoError(t, err)
	link.StallReplies()
	written := make(chan error, 1)
	go func() {
		_, err := none.Swap(ctx, 1)
		written <- err
	}()
	var v recipes.Versioned[int]
	testwait.Eventually(t, "the write to be applied", func() bool {
		v, err = b.Get(ctx)
		return err == nil && v.Version != 0
	})
	require.NoError(t, b.Delete(ctx, v.Version))
	link.Cut()
	link.Resume()
	require.NoError(t, <-written)
	v, err = b.Get(ctx)
	require.NoError(t, err)
	require.Zero(t, v.Version)
}
