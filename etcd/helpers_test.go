package etcd_test

import (
	"cmp"
	"context"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const waitTimeout = testwait.Timeout

var eventually = testwait.Eventually

// dial returns a client that is closed when the test ends.
func dial(t testing.TB, url string, opts *etcd.Options) *recipes.Client {
	t.Helper()
	c := dialUnclosed(t, url, opts)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// dialUnclosed returns a client that the caller must close. Only a real-time test gets the driver's default TTL and
// request timeout.
func dialUnclosed(t testing.TB, url string, opts *etcd.Options) *recipes.Client {
	t.Helper()
	o := *cmp.Or(opts, &etcd.Options{})
	o.TTL = quiet.DialTTL(t, url, o.TTL)
	o.Client.ConnectTimeout = cmp.Or(o.Client.ConnectTimeout, quiet.Timeout)
	o.Client.CloseTimeout = cmp.Or(o.Client.CloseTimeout, quiet.Timeout)
	dial := etcd.DialPatiently
	// Retries would add to the counts. A repeated lease grant even does so one TTL later, when the spare lease expires.
	if tier.IsRealTime(t) && !strings.Contains(t.Name(), "/Cost") {
		dial = etcd.Dial
	}
	c, err := dial(context.Background(), url, &o)
	require.NoError(t, err)
	return c
}

// startAndDial starts a server and returns it with a client.
func startAndDial(t testing.TB) (*etcdtest.Server, *recipes.Client) {
	t.Helper()
	server := etcdtest.Start(t)
	return server, dial(t, "etcd://"+server.Addr(), nil)
}

// newClient returns a client of the store that is closed when the test ends.
func newClient(t testing.TB, store driver.Store, opts *recipes.ClientOptions) *recipes.Client {
	t.Helper()
	c, err := recipes.NewClient(store, opts)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// newLink returns a link to addr that is closed when the test ends.
func newLink(t testing.TB, addr string) *faultlink.Link {
	t.Helper()
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return link
}

// unusedAddr returns an address on which nothing listens.
func unusedAddr(t testing.TB) string {
	t.Helper()
	addr, err := freeport.Addr()
	require.NoError(t, err)
	return addr
}

func put(t testing.TB, kv clientv3.KV, key, value string, opts ...clientv3.OpOption) {
	t.Helper()
	_, err := kv.Put(testwait.Context(t), key, value, opts...)
	require.NoError(t, err)
}

// newEtcdClient returns an etcd client that is closed when the test ends.
func newEtcdClient(t testing.TB, addr string, interceptors ...grpc.UnaryClientInterceptor) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{addr}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(interceptors...)},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client
}

// exceptChecks hides the driver's checks of its member from an interceptor. Any lost reply starts one in the background, which
// would race with the test's own requests for a place in a recording, or for the next injected fault.
func exceptChecks(intercept grpc.UnaryClientInterceptor) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if etcd.IsHealthCheck(ctx) {
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		return intercept(ctx, method, req, reply, conn, invoke, opts...)
	}
}

func mutex(t testing.TB, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func mutexAt(t testing.TB, c *recipes.Client, path string) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex("raw", &recipes.MutexOptions{Path: path})
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, c *recipes.Client, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutex(t, c, name).Lock)
}

func unlock(t testing.TB, h *recipes.Hold) {
	t.Helper()
	locktest.Unlock(t, h)
}

// An attempt is a call to Lock that runs in the background.
type attempt = locktest.Attempt[*recipes.Hold]

func lockAsync(ctx context.Context, m *recipes.Mutex) *attempt { return locktest.Async(ctx, m.Lock) }

// contend acquires the lock "job" through a, and returns once b is waiting for it.
func contend(t testing.TB, a, b *recipes.Client) (hold *recipes.Hold, waiter *attempt) {
	t.Helper()
	hold = lock(t, a, "job")
	waiter = lockAsync(context.Background(), mutex(t, b, "job"))
	suite.WaitForEntries(t, a, "job", 2)
	return hold, waiter
}

// keys returns the server's keys that have the prefix.
func keys(t testing.TB, server *etcdtest.Server, prefix string) []string {
	t.Helper()
	c := server.Client(t)
	resp, err := c.Get(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	require.NoError(t, err)
	require.NoError(t, c.Close())
	var found []string
	for _, kv := range resp.Kvs {
		found = append(found, string(kv.Key))
	}
	return found
}

// awaitNoClientGoroutines waits until all goroutines of the driver, package recipes and the etcd client have exited. It
// ignores those of in-process servers, and cannot be used in parallel tests.
func awaitNoClientGoroutines(t testing.TB) {
	t.Helper()
	stacks := make([]byte, 4<<20)
	eventually(t, "all client goroutines to exit", func() bool {
		text := string(stacks[:runtime.Stack(stacks, true)])
		for _, where := range []string{"etcd/client/v3.(", "lockctl/etcd.(", "lockctl/recipes.("} {
			if strings.Contains(text, where) {
				return false
			}
		}
		return true
	})
}
