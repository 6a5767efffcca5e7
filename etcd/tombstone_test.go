package etcd_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestCopyOfCreationFailsAfterDeletion replays each kind of creation after each kind of deletion, with and without a sweep.
func TestCopyOfCreationFailsAfterDeletion(t *testing.T) {
	t.Parallel()
	server, ctx := etcdtest.Start(t), testwait.Context(t)
	var last atomic.Pointer[pb.TxnRequest]
	record := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if txn, ok := req.(*pb.TxnRequest); ok {
			last.Store(txn)
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Addr()}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(record)}})
	require.NoError(t, err)
	defer client.Close()
	producer, worker := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout), etcd.NewStore(server.Client(t), "/test", quiet.TTL, quiet.Timeout)
	session, err := worker.Connect(ctx)
	require.NoError(t, err)
	defer func() { require.NoError(t, session.Close(ctx)) }()
	item := driver.Entry{Queue: driver.Queue{Space: driver.SpaceItem, Name: "q\x00a"}}
	creations := []func() error{
		func() error { _, err := producer.Swap(ctx, item, []byte("1")); return err },
		func() error {
			other := driver.Entry{Queue: driver.Queue{Space: driver.SpaceItem, Name: "q\x00b"}}
			if _, err := producer.(batch.Store).SwapBatch(ctx, []batch.Swap{{Old: item, Value: []byte("1")}, {Old: other, Value: []byte("1")}}); err != nil {
				return err
			}
			_, err := server.Client(t).Delete(ctx, "/test/item/q%00b/value")
			return err
		},
	}
	deletions := []func(driver.Entry) error{
		func(e driver.Entry) error { _, err := worker.Swap(ctx, e, nil); return err },
		func(e driver.Entry) error {
			_, err := worker.(driver.BatchDeleter).DeleteBatch(ctx, []driver.Entry{e})
			return err
		},
		func(e driver.Entry) error {
			claim, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceClaim, Name: e.Queue.Name}, nil)
			require.NoError(t, err)
			return session.(driver.Claimer).Complete(ctx, claim, e)
		},
	}
	for odds, tombstones := range map[int]int{1 << 30: 1, 1: 0} {
		etcd.SetSweepOdds(worker, odds)
		for _, create := range creations {
			for _, remove := range deletions {
				require.NoError(t, create(), "a creation after a deletion that its client has not seen")
				stored, err := worker.List(ctx, driver.Scope{Space: driver.SpaceItem, Prefix: true})
				require.NoError(t, err)
				require.Len(t, stored, 1)
				require.NoError(t, remove(stored[0]))
				resp, err := pb.NewKVClient(client.ActiveConnection()).Txn(ctx, last.Load())
				require.NoError(t, err)
				require.False(t, resp.Succeeded)
				require.Len(t, keys(t, server, "/test/item/!/"), tombstones)
			}
		}
	}
}

func TestNoSpaceAllowsDeletions(t *testing.T) {
	t.Parallel()
	server, ctx := startSmallServer(t), testwait.Context(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	q, err := recipes.NewQueue[int](c, "q", nil)
	require.NoError(t, err)
	outcomes, err := q.PutMany(ctx, make([]recipes.PutItem[int], 3))
	require.NoError(t, err)
	taken, err := q.Take(ctx)
	require.NoError(t, err)
	fillQuota(t, server.Client(t))
	require.NoError(t, taken.Ack(ctx))
	require.NoError(t, q.Remove(ctx, outcomes[1].ID))
	require.NoError(t, c.Remove(ctx, recipes.KindQueue, "q"))
}
