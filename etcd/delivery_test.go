package etcd_test

import (
	"context"
	"path"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
)

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	delivery.Run(t, startHarness(t).(*harness))
}

// OpenGated implements delivery.Store.
func (h *harness) OpenGated(t testing.TB, o delivery.Options) *recipes.Client {
	t.Helper()
	client := h.client
	if o.Gate != nil {
		g := grpcGate{o.Gate, h.client.ActiveConnection()}
		var err error
		client, err = clientv3.New(clientv3.Config{
			Endpoints: h.client.Endpoints(), Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(g.unary), grpc.WithChainStreamInterceptor(g.stream)},
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, client.Close()) })
	}
	store := etcd.NewStore(client, "/"+o.Namespace, o.TTL, waitTimeout)
	etcd.SetContentionWindow(store, time.Minute) // use the fast handoff paths even in a slow run
	c, err := recipes.NewClient(store, &o.Client)
	require.NoError(t, err)
	return c
}

// Leftovers implements delivery.Store.
func (h *harness) Leftovers(t testing.TB, namespace string) []string {
	return h.Left(t, "/"+namespace+"/")
}

// A grpcGate presents unary calls and lease renewals to a gate. It sits below the client library's retries.
type grpcGate struct {
	gate   *delivery.Gate
	direct *grpc.ClientConn // sends duplicates, which may outlive the client
}

func (g grpcGate) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	var result error
	discarded := reflect.New(reflect.TypeOf(reply).Elem()).Interface()
	err := g.gate.Pass(ctx, delivery.Request{
		Name:   path.Base(method),
		Write:  method != pb.KV_Range_FullMethodName && method != pb.Lease_LeaseTimeToLive_FullMethodName,
		Send:   func(delivery.Fault) { result = invoke(ctx, method, req, reply, conn, opts...) },
		Replay: func() { _ = g.direct.Invoke(context.Background(), method, req, discarded) },
	})
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return result
}

func (g grpcGate) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	if err != nil || method != pb.Lease_LeaseKeepAlive_FullMethodName {
		return stream, err
	}
	return gatedRenewals{stream, g}, nil
}

type gatedRenewals struct {
	grpc.ClientStream
	grpcGate
}

func (r gatedRenewals) SendMsg(m any) error {
	var result error
	err := r.gate.Pass(r.Context(), delivery.Request{
		Name:  "LeaseKeepAlive",
		Write: true,
		Send:  func(delivery.Fault) { result = r.ClientStream.SendMsg(m) },
		Replay: func() {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			if stream, err := pb.NewLeaseClient(r.direct).LeaseKeepAlive(ctx); err == nil && stream.SendMsg(m) == nil {
				_, _ = stream.Recv()
			}
		},
	})
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return result
}
