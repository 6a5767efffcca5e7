package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestLateCopyOfFailedClaimHasNoEffect repeats a Claim that found the queue occupied, after the queue has become empty.
func TestLateCopyOfFailedClaimHasNoEffect(t *testing.T) {
	t.Parallel()
	server, ctx := startSmallServer(t), t.Context()
	var last *pb.TxnRequest
	record := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if txn, ok := req.(*pb.TxnRequest); ok && len(txn.Success) > 0 && txn.Success[0].GetRequestTxn() != nil {
			last = txn
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	client := newEtcdClient(t, server.Addr(), record)
	store := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout)
	session, err := store.Connect(ctx)
	require.NoError(t, err)
	defer func() { require.NoError(t, session.Close(ctx)) }()
	claimer, claims := session.(driver.Claimer), driver.Queue{Space: driver.SpaceClaim, Name: "job"}

	item, err := store.Swap(ctx, driver.Entry{Queue: driver.Queue{Space: driver.SpaceItem, Name: "job"}}, []byte("new"))
	require.NoError(t, err)
	earlier, _, err := session.Enter(ctx, claims, nil)
	require.NoError(t, err)
	_, _, err = claimer.Claim(ctx, claims, nil, item, []byte("claimed"))
	require.ErrorIs(t, err, driver.ErrOccupied)
	require.NoError(t, session.Leave(ctx, earlier))

	_, err = pb.NewKVClient(client.ActiveConnection()).Txn(ctx, last)
	require.NoError(t, err)
	require.Empty(t, keys(t, server, "/test/claim/"), "the late copy added a claim")
	_, _, err = claimer.Claim(ctx, claims, nil, item, []byte("claimed"))
	require.NoError(t, err, "the item is unchanged")
	_, _, err = claimer.Claim(ctx, claims, nil, item, []byte("claimed"))
	require.ErrorIs(t, err, driver.ErrConflict)
}
