package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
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
