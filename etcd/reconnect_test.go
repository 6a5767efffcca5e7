package etcd_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// longBackoff makes gRPC wait for an hour after each failed attempt to connect.
var longBackoff = grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Hour, MaxDelay: time.Hour}})

func TestUserClientReconnectsAfterOutage(t *testing.T) {
	t.Parallel()
	link := newLink(t, etcdtest.Start(t).Addr())
	user, err := clientv3.New(clientv3.Config{Endpoints: []string{link.Addr()}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{longBackoff}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = user.Close() })
	c := openWithClient(t, user, quiet.TTL)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	hold := lock(t, c, "job")

	link.Refuse()
	eventually(t, "a failed attempt", func() bool { return user.ActiveConnection().GetState() == connectivity.TransientFailure })
	link.Resume()
	require.NoError(t, hold.Unlock(testwait.Context(t)))
}

// TestReconnectsAreLimited covers many stores that use one client.
func TestReconnectsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := make(chan struct{}, 1000)
		conn, err := grpc.NewClient("passthrough:///unused", longBackoff, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				attempts <- struct{}{}
				return nil, errors.New("refused")
			}))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		conn.Connect()
		for range 100 {
			time.Sleep(30 * time.Millisecond)
			etcd.ReconnectNow(conn)
		}
		require.Len(t, attempts, 1+3, "the first attempt, and one per second")
	})
}
