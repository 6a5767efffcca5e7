package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestNoSpaceRejectsNewEntriesButAllowsHandoff(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	client, ctx := server.Client(t), testwait.Context(t)
	url := "etcd://" + server.Addr()
	opts := &etcd.Options{TTL: time.Hour, Client: recipes.ClientOptions{ConnectTimeout: time.Hour}}
	a, b := dial(t, url, opts), dial(t, url, opts)
	hold, waiter := contend(t, a, b)
	fillQuota(t, client)

	_, err := mutex(t, a, "other").Lock(ctx)
	requireNoSpace(t, err)
	_, err = mutex(t, dial(t, url, opts), "other").Lock(ctx) // opening a session fails too
	requireNoSpace(t, err)
	require.NoError(t, ctx.Err(), "Lock must not retry")

	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	require.Empty(t, keys(t, server, "/lockctl/lock/"))
}

func TestNoSpaceAllowsBreak(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	url, ctx := "etcd://"+server.Addr(), testwait.Context(t)
	holder, connected := dial(t, url, nil), dial(t, url, nil)
	require.NoError(t, connected.Connect(ctx))
	operators := map[string]*recipes.Client{"with a session": connected, "without a session": dial(t, url, nil)}
	for name := range operators {
		lock(t, holder, name)
	}
	fillQuota(t, server.Client(t))
	for name, operator := range operators {
		held, err := operator.Inspect(ctx, name)
		require.NoError(t, err)
		require.ErrorIs(t, operator.Break(ctx, name, held.Entries[0], "hung"), recipes.ErrNotNotified)
		require.NoError(t, operator.BreakNow(recipes.WithWarnings(ctx, func(error) {}), name, held.Entries[0], "hung"))
	}
	require.Empty(t, keys(t, server, "/lockctl/lock/"))
}

// TestNoSpaceWithAttachedWork checks that nothing waits for work that cannot be told to stop.
func TestNoSpaceWithAttachedWork(t *testing.T) {
	t.Parallel()
	server, ctx := startSmallServer(t), testwait.Context(t)
	worker, operator := dial(t, "etcd://"+server.Addr(), nil), dial(t, "etcd://"+server.Addr(), nil)
	hold, err := worker.AcquireDetached(ctx, "deploy", time.Hour, nil)
	require.NoError(t, err)
	work, err := worker.AttachDetached(ctx, hold.Key, 0)
	require.NoError(t, err)
	fillQuota(t, server.Client(t))

	_, err = operator.AttachDetached(ctx, hold.Key, 0)
	requireNoSpace(t, err)
	_, err = operator.ReleaseDetached(ctx, hold.Key)
	requireNoSpace(t, err)
	require.NoError(t, context.Cause(work.Context()))
	held, err := operator.Inspect(ctx, "deploy")
	require.NoError(t, err)
	require.ErrorIs(t, operator.Break(ctx, "deploy", held.Entries[0], "hung"), recipes.ErrNotNotified)
	require.NoError(t, operator.BreakNow(recipes.WithWarnings(ctx, func(error) {}), "deploy", held.Entries[0], "hung"))
	testwait.Await(t, work.Context().Done(), "the work to stop")
	require.NoError(t, ctx.Err())
}

func TestNoSpaceIsNamedWhenAnItemIsReturned(t *testing.T) {
	t.Parallel()
	server, ctx, warnings := startSmallServer(t), testwait.Context(t), make(chan error, 8)
	returning, giveUp := context.WithCancel(ctx)
	trace := &recipes.Trace{Warned: func(_ context.Context, err error) {
		warnings <- err
		giveUp()
	}}
	c := dialUnclosed(t, "etcd://"+server.Addr(), &etcd.Options{Client: recipes.ClientOptions{Trace: trace, CloseTimeout: time.Second}})
	defer c.Close() // reports the item
	queue, err := recipes.NewQueue[int](c, "mail", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, nil)
	require.NoError(t, err)
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	fillQuota(t, server.Client(t))
	require.ErrorIs(t, item.Return(returning, time.Minute), context.Canceled)
	require.ErrorContains(t, <-warnings, `queue "mail", retrying: backend unavailable: etcdserver: mvcc: database space exceeded`)
}

func TestRemovalOfVerifiedEntryIsReported(t *testing.T) {
	t.Parallel()
	client, ctx := etcdtest.Start(t).Client(t), testwait.Context(t)
	store := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout)
	session, reported := connectStore(t, store), make(chan driver.Entry, 1)
	session.(driver.RemovalReporter).OnRemoval(func(own driver.Entry) { reported <- own })
	own, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceLock, Name: "job"}, nil)
	require.NoError(t, err)
	_, err = session.(driver.Verifier).Verify(ctx, []driver.Entry{own})
	require.NoError(t, err)
	require.NoError(t, store.(driver.Evicter).Evict(ctx, own))
	eventually(t, "the report", func() bool { return len(reported) > 0 })
	require.Equal(t, own.ID, (<-reported).ID)
}

// TestNoSpaceReleaseDropsTail releases an entry that also deletes its queue's stale tail key. That takes a transaction,
// which a full etcd 3.4.16 rejects.
func TestNoSpaceReleaseDropsTail(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	client, ctx := server.Client(t), testwait.Context(t)
	session := connectStore(t, etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout))
	put(t, client, "/test/tail/lock/job", "1-1")
	own, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceLock, Name: "job"}, nil)
	require.NoError(t, err)
	fillQuota(t, client)
	before := server.Calls()["Txn"]
	require.NoError(t, session.Leave(ctx, own))
	require.Greater(t, server.Calls()["Txn"], before)
	require.Empty(t, keys(t, server, "/test/lock/"))
}

// startSmallServer starts a server whose quota fillQuota can exhaust quickly.
func startSmallServer(t testing.TB) *etcdtest.Server {
	t.Helper()
	o := etcdtest.Options()
	o.Quota = 4 << 20
	return etcdtest.StartWith(t, o)
}

// fillQuota writes until the server is out of space.
func fillQuota(t testing.TB, client *clientv3.Client) {
	t.Helper()
	eventually(t, "the server to run out of space", func() bool {
		_, err := client.Put(context.Background(), "/elsewhere", strings.Repeat("x", 1<<20))
		return errors.Is(err, rpctypes.ErrNoSpace)
	})
}

// TestNoSpaceEnterResultMatchesStore exhausts the quota with concurrent Enter calls. etcd applies the requests in
// flight but returns errors for them. An entry must exist exactly if its Enter succeeded.
func TestNoSpaceEnterResultMatchesStore(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	ctx := testwait.Context(t)
	session := connectStore(t, etcd.NewStore(server.Client(t), "/test", quiet.TTL, quiet.Timeout))
	var mu sync.Mutex
	entered := map[string]bool{} // by key
	var wg sync.WaitGroup
	for i := range 64 {
		wg.Go(func() {
			queue := driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprint(i)}
			for {
				own, _, err := session.Enter(ctx, queue, make([]byte, 8<<10))
				mu.Lock()
				entered["/test/lock/"+queue.Name+"/"+own.ID] = err == nil
				mu.Unlock()
				if err != nil {
					assert.ErrorIs(t, err, rpctypes.ErrNoSpace)
					return
				}
			}
		})
	}
	wg.Wait()
	stored := keys(t, server, "/test/lock/")
	for _, key := range stored {
		require.True(t, entered[key], "%s exists although Enter failed", key)
		delete(entered, key)
	}
	for key, was := range entered {
		require.False(t, was, "%s is missing although Enter succeeded", key)
	}
}

// newMisreportingClient returns a client and a slot for an error. Once the slot is set, the next transaction is applied
// but returns that error.
func newMisreportingClient(t testing.TB, server *etcdtest.Server) (*clientv3.Client, *atomic.Pointer[error]) {
	t.Helper()
	var injected atomic.Pointer[error]
	client := newEtcdClient(t, server.Addr(), func(
		ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if _, ok := req.(*pb.TxnRequest); ok && err == nil {
			if other := injected.Swap(nil); other != nil {
				return *other
			}
		}
		return err
	})
	return client, &injected
}

// TestEnterSucceedsIfAppliedDespiteNoSpace simulates a transaction that is in flight when etcd runs out of space.
func TestEnterSucceedsIfAppliedDespiteNoSpace(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, injected := newMisreportingClient(t, server)
	ctx := context.Background()
	session := connectStore(t, etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout))
	full := rpctypes.ErrGRPCNoSpace
	injected.Store(&full)
	own, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceLock, Name: "job"}, nil)
	require.NoError(t, err)
	require.Nil(t, injected.Load())
	require.Equal(t, []string{"/test/lock/job/" + own.ID}, keys(t, server, "/test/lock/"))
	require.NoError(t, session.Leave(ctx, own))
	require.Empty(t, keys(t, server, "/test/lock/"))
}

// TestNoSpaceUpdateResultMatchesStore updates an entry as space runs out, and again afterward.
func TestNoSpaceUpdateResultMatchesStore(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	client, injected := newMisreportingClient(t, server)
	ctx := context.Background()
	session := connectStore(t, etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout))
	own, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceLock, Name: "job"}, nil)
	require.NoError(t, err)
	value := func() string {
		resp, err := client.Get(ctx, "/test/lock/job/"+own.ID)
		require.NoError(t, err)
		require.Len(t, resp.Kvs, 1)
		require.EqualValues(t, own.Version, resp.Kvs[0].ModRevision)
		return string(resp.Kvs[0].Value)
	}

	full := rpctypes.ErrGRPCNoSpace
	injected.Store(&full)
	own, err = session.Update(ctx, own, []byte("done"))
	require.NoError(t, err)
	require.Nil(t, injected.Load())
	require.Equal(t, "done", string(own.Value))
	require.Equal(t, "done", value())

	fillQuota(t, client)
	own, err = session.Update(ctx, own, []byte("refused"))
	require.ErrorIs(t, err, driver.ErrRefused)
	require.ErrorIs(t, err, rpctypes.ErrNoSpace)
	require.Equal(t, "done", string(own.Value))
	require.Equal(t, "done", value())
	require.NoError(t, session.Leave(ctx, own))
	_, err = session.Update(ctx, own, nil)
	require.ErrorIs(t, err, driver.ErrGone)
}

// TestNoSpaceWriteResultMatchesStore writes values as space runs out, and again afterward. An applied write must
// succeed, and a rejected one must fail with the reason.
func TestNoSpaceWriteResultMatchesStore(t *testing.T) {
	t.Parallel()
	server := startSmallServer(t)
	client, injected := newMisreportingClient(t, server)
	ctx := context.Background()
	c, err := etcd.Open(ctx, client, &etcd.Options{TTL: quiet.TTL})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	counter, err := c.Counter("hits")
	require.NoError(t, err)
	queue, err := recipes.NewQueue[string](c, "work", nil)
	require.NoError(t, err)
	hold := lock(t, c, "job")

	full := rpctypes.ErrGRPCNoSpace
	injected.Store(&full)
	n, err := counter.Add(ctx, 1)
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
	require.Nil(t, injected.Load())

	fillQuota(t, client)
	_, err = counter.Add(ctx, 1)
	requireNoSpace(t, err)
	_, err = queue.Put(ctx, "a", nil)
	requireNoSpace(t, err)
	requireNoSpace(t, hold.Publish(ctx, "working"))
	n, err = counter.Get(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
	unlock(t, hold)
}

func requireNoSpace(t testing.TB, err error) {
	t.Helper()
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "database space exceeded")
}

// TestEvictSparesReusedKey evicts an entry of another program, which has locked again under the same key.
func TestEvictSparesReusedKey(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	client, ctx := server.Client(t), testwait.Context(t)
	store := etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout)
	connectStore(t, store)
	lease, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	key := fmt.Sprintf("/test/lock/job/%x", int64(lease.ID))
	relock := func() driver.Entry {
		_, err := client.Delete(ctx, key)
		require.NoError(t, err)
		put(t, client, key, "", clientv3.WithLease(lease.ID))
		entries, err := store.List(ctx, driver.Scope{Space: driver.SpaceLock, Name: "job"})
		require.NoError(t, err)
		return entries[0]
	}
	old, current := relock(), relock()
	require.NoError(t, store.(driver.Evicter).Evict(ctx, old))
	require.Len(t, keys(t, server, key), 1)
	require.NoError(t, store.(driver.Evicter).Evict(ctx, current))
	require.Empty(t, keys(t, server, key))
}
