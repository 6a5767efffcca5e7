package etcd_test

import (
	"context"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
)

var (
	jobQueue    = driver.Queue{Space: driver.SpaceLock, Name: "job"}
	jobRegister = driver.Queue{Space: driver.SpaceItem, Name: "job"}

	errReplyLost  = status.Error(codes.Unavailable, "the connection was reset")
	errNotRetried = status.Error(codes.Internal, "the request failed") // by the client library
)

// A bareDriver is a store and a session without recipes on top, whose requests a test can intercept.
type bareDriver struct {
	t       *testing.T
	ctx     context.Context
	root    string
	admin   *clientv3.Client // is not intercepted
	store   driver.Store
	session driver.Session

	mu     sync.Mutex
	faults map[string][]fault // by gRPC method
	sent   []sentRequest      // see takeSent
}

// A sentRequest is a unary request of the driver, which a fault may have kept from the server.
type sentRequest struct {
	method     string
	req, reply any
}

// A fault handles one request. It can call send any number of times, and change the reply.
type fault func(send func() error, reply any) error

// The gRPC methods that the tests intercept.
const (
	methodTxn    = "/etcdserverpb.KV/Txn"
	methodRange  = "/etcdserverpb.KV/Range"
	methodGrant  = "/etcdserverpb.Lease/LeaseGrant"
	methodRevoke = "/etcdserverpb.Lease/LeaseRevoke"
	methodDelete = "/etcdserverpb.KV/DeleteRange"
	methodTTL    = "/etcdserverpb.Lease/LeaseTimeToLive"
)

// newBareDriver connects to addr, with a root that is named after the test.
func newBareDriver(t *testing.T, addr string) *bareDriver {
	d := &bareDriver{t: t, ctx: testwait.Context(t), root: "/" + t.Name(), admin: newEtcdClient(t, addr), faults: map[string][]fault{}}
	d.store = d.openStore(quiet.Timeout)
	etcd.SetContentionWindow(d.store, quiet.TTL)
	var err error
	d.session, err = d.store.Connect(d.ctx)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, d.session.Close(testwait.Context(t)))
		require.NoError(t, d.store.Close())
		for method, faults := range d.faults {
			require.Empty(t, faults, "faults of %s did not fire", method)
		}
	})
	return d
}

// openStore returns a store whose requests d intercepts. The caller must close it.
func (d *bareDriver) openStore(requestTimeout time.Duration) driver.Store {
	return etcd.NewStore(newEtcdClient(d.t, d.admin.Endpoints()[0], exceptChecks(d.intercept)), d.root, quiet.TTL, requestTimeout)
}

// inject applies the faults to the next requests of a method, one each.
func (d *bareDriver) inject(method string, faults ...fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults[method] = append(d.faults[method], faults...)
}

func (d *bareDriver) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	next := deliver
	d.mu.Lock()
	d.sent = append(d.sent, sentRequest{method, req, reply})
	if faults := d.faults[method]; len(faults) > 0 {
		next, d.faults[method] = faults[0], faults[1:]
	}
	d.mu.Unlock()
	return next(func() error { return invoke(ctx, method, req, reply, conn, opts...) }, reply)
}

// takeSent returns the requests since the last call.
func (d *bareDriver) takeSent() []sentRequest {
	d.mu.Lock()
	defer d.mu.Unlock()
	sent := d.sent
	d.sent = nil
	return sent
}

// replay delivers a late copy of a request.
func (d *bareDriver) replay(r sentRequest) {
	_ = d.admin.ActiveConnection().Invoke(d.ctx, r.method, r.req, reflect.New(reflect.TypeOf(r.reply).Elem()).Interface()) // it may fail
}

// duplicate is a fault that delivers the request twice, and returns the second reply.
func duplicate(send func() error, _ any) error {
	if err := send(); err != nil {
		return err
	}
	return send()
}

// after returns a fault that calls f before it sends the request.
func after(f func()) fault {
	return func(send func() error, _ any) error {
		f()
		return send()
	}
}

func deliver(send func() error, _ any) error { return send() }

// refuse returns a fault that fails without sending the request.
func refuse(err error) fault { return func(func() error, any) error { return err } }

// loseReply returns a fault that sends the request, calls the functions, and fails.
func loseReply(meanwhile ...func()) fault {
	return func(send func() error, _ any) error {
		if err := send(); err != nil {
			return err
		}
		for _, f := range meanwhile {
			f()
		}
		return errReplyLost
	}
}

func (d *bareDriver) enter() driver.Entry {
	d.t.Helper()
	own, _, err := d.session.Enter(d.ctx, jobQueue, []byte(`{"n":0}`))
	require.NoError(d.t, err)
	return own
}

func (d *bareDriver) list() []driver.Entry {
	d.t.Helper()
	entries, err := d.store.List(d.ctx, driver.Scope{Space: jobQueue.Space, Name: jobQueue.Name})
	require.NoError(d.t, err)
	return entries
}

func (d *bareDriver) key(id string) string { return queueKey(d.root, jobQueue.Name) + id }

// remove deletes the keys whose entry IDs start with prefix.
func (d *bareDriver) remove(prefix string) {
	d.t.Helper()
	_, err := d.admin.Delete(d.ctx, d.key(prefix), clientv3.WithPrefix())
	require.NoError(d.t, err)
}

// runBare runs each test in parallel, with its own driver on a shared server.
func runBare(t *testing.T, tests map[string]func(t *testing.T, d *bareDriver)) {
	t.Parallel()
	addr := startSmallServer(t).Addr()
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newBareDriver(t, addr))
		})
	}
}

// connectRival returns another driver for the same root.
func (d *bareDriver) connectRival() *bareDriver { return newBareDriver(d.t, d.admin.Endpoints()[0]) }
