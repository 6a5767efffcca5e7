package main

import (
	"context"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl"
	"github.com/lockctl/lockctl/examples/fencing/internal/pausetest"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func TestMain(m *testing.M) { pausetest.Main(m, main) }

// TestFencedWrites shares a server among its subtests, each of which has its own key and lock.
func TestFencedWrites(t *testing.T) {
	t.Parallel()
	server, backend := pausetest.Etcd(t)
	client := server.Client(t)
	for _, test := range []struct {
		name   string
		stored bool
		run    func(t *testing.T, f *fixture)
	}{
		{"PausedHolderGuard", false, testPausedHolder},
		{"PausedHolderStored", true, testPausedHolder},
		{"LateRequestGuard", false, testLateRequest},
		{"LateRequestStored", true, testLateRequest},
		{"TokenOrder", true, testTokenOrder},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			test.run(t, newFixture(t, server, client, backend, "/"+test.name, test.stored))
		})
	}
}

type writer = func(ctx context.Context, hold *recipes.Hold, value string) error

// A fixture is a key that a lock protects, either with a guard or with a stored token.
type fixture struct {
	pausetest.Resource
	server *etcdtest.Server
	client *clientv3.Client
	key    string
	stored bool
}

func newFixture(t *testing.T, server *etcdtest.Server, client *clientv3.Client, backend, key string, stored bool) *fixture {
	f := &fixture{server: server, client: client, key: key, stored: stored}
	f.Resource = pausetest.Resource{
		Backend: backend,
		Lock:    key,
		Args:    []string{"-endpoints", server.Addr(), "-key", key, "-ttl", pausetest.TTL.String()},
		Write:   f.writer(client),
		Read: func() string {
			resp, err := client.Get(context.Background(), key)
			require.NoError(t, err)
			require.Len(t, resp.Kvs, 1)
			return string(resp.Kvs[0].Value)
		},
		WantErr: ErrNotHeld,
	}
	if stored {
		f.Args = append(f.Args, "-stored")
		f.WantErr = ErrStale
		f.Fence = func(ctx context.Context, hold *recipes.Hold) error {
			_, err := Read(ctx, client, hold.Token(), key)
			return err
		}
	}
	return f
}

func (f *fixture) writer(client *clientv3.Client) writer {
	return func(ctx context.Context, hold *recipes.Hold, value string) error {
		if f.stored {
			return Write(ctx, client, hold.Token(), f.key, value)
		}
		return WriteHeld(ctx, client, hold, f.key, value)
	}
}

func testPausedHolder(t *testing.T, f *fixture) { pausetest.PausedHolder(t, f.Resource) }

func testLateRequest(t *testing.T, f *fixture) {
	link := pausetest.Proxy(t, f.server.Addr())
	slow, err := clientv3.New(clientv3.Config{Endpoints: []string{link.Addr()}, Logger: zap.NewNop()})
	require.NoError(t, err)
	err = pausetest.LateRequest(t, f.Resource, link, f.writer(slow))
	require.NoError(t, slow.Close())
	require.ErrorIs(t, err, f.WantErr)
	require.Equal(t, "next holder", f.Read())
}

// testTokenOrder checks that only equal or larger tokens are accepted, up to the maximum token.
func testTokenOrder(t *testing.T, f *fixture) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	value, err := Read(ctx, f.client, 1, f.key)
	require.NoError(t, err)
	require.Empty(t, value, "reading a missing key succeeds")
	for _, token := range []uint64{9, 9, 10, 1<<63 - 1, 1<<63 - 1} {
		require.NoError(t, Write(ctx, f.client, token, f.key, "current holder"))
	}
	for _, token := range []uint64{0, 9, 1<<63 - 2} {
		require.ErrorIs(t, Write(ctx, f.client, token, f.key, "former holder"), ErrStale)
		_, err := Read(ctx, f.client, token, f.key)
		require.ErrorIs(t, err, ErrStale)
	}
	value, err = Read(ctx, f.client, 1<<63-1, f.key)
	require.NoError(t, err)
	require.Equal(t, "current holder", value)
}

func TestWriteCostsOneCommit(t *testing.T) {
	t.Parallel()
	server, backend := pausetest.Etcd(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	locks, err := lockctl.Dial(ctx, backend, nil)
	require.NoError(t, err)
	mutex, err := locks.Mutex("cost", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(ctx)
	require.NoError(t, err)
	// Requests are counted in the client, because the server also sees the lock's background reads.
	var requests []string
	record := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		requests = append(requests, path.Base(method))
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{server.Addr()}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(record)},
	})
	require.NoError(t, err)
	defer client.Close()
	for _, stored := range []bool{false, true} {
		f := newFixture(t, server, client, backend, "/cost", stored)
		require.NoError(t, f.Write(ctx, hold, "first"))
		requests = nil
		before := server.Counts(t)
		require.NoError(t, f.Write(ctx, hold, "counted"))
		after := server.Counts(t)
		require.Equal(t, before.Proposals+1, after.Proposals, "stored=%v", stored)
		require.Equal(t, []string{"Txn"}, requests, "stored=%v", stored)
	}
	require.NoError(t, hold.Unlock(ctx))
	require.NoError(t, locks.Close())
}

func TestInvalidInputFails(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	pausetest.RequireFailure(t, 2, "expected one VALUE to write, got 0")
	pausetest.RequireFailure(t, 2, `invalid value "soon" for flag -ttl`, "-ttl", "soon", "value")
	pausetest.RequireFailure(t, 1, "Options.TTL must be between", "-ttl", "-1s", "value")
	pausetest.RequireFailure(t, 1, "etcd at 127.0.0.1:1: no response within", "-endpoints", "127.0.0.1:1", "value")
}
