package etcd_test

import (
	"context"
	"fmt"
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
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestBurstFindsPredecessorsWithoutReads delays every reply until all sessions have joined. Each has used the lock before.
func TestBurstFindsPredecessorsWithoutReads(t *testing.T) {
	t.Parallel()
	const n = 100
	var bursting atomic.Bool
	var reads, keysRead atomic.Int64
	var applied sync.WaitGroup
	shared := newEtcdClient(t, etcdtest.Start(t).Addr(),
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, cc, opts...)
			if r, ok := req.(*pb.RangeRequest); ok && !r.CountOnly && bursting.Load() {
				reads.Add(1)
			}
			if txn, ok := reply.(*pb.TxnResponse); ok && bursting.Load() {
				keysRead.Add(countKeys(txn))
				applied.Done()
				applied.Wait()
			}
			return err
		})
	var sessions []driver.Session
	for range n {
		store := etcd.NewStore(shared, "/test", quiet.TTL, quiet.Timeout)
		etcd.SetContentionWindow(store, 0) // that use was long ago
		session := connectStore(t, store)
		own, _ := enter(t, session)
		require.NoError(t, session.Leave(testwait.Context(t), own))
		sessions = append(sessions, session)
	}
	applied.Add(n)
	bursting.Store(true)
	var burst sync.WaitGroup
	var predecessors, created sync.Map // by revision
	for _, session := range sessions {
		burst.Go(func() {
			own, ahead, err := session.Enter(testwait.Context(t), driver.Queue{Space: driver.SpaceLock, Name: "job"}, []byte("{}"))
			assert.NoError(t, err)
			created.Store(own.Revision, own.ID)
			if ahead != nil {
				predecessors.Store(own.Revision, ahead.ID)
			}
		})
	}
	burst.Wait()
	bursting.Store(false)
	require.Zero(t, reads.Load())
	require.Less(t, keysRead.Load(), int64(10*n), "once the queue is long, an entry reads only the tail")
	for revision := range created.Range {
		want, _ := created.Load(revision.(uint64) - 1)
		got, _ := predecessors.Load(revision)
		require.Equal(t, want, got)
	}
}

func TestLostReplyInALongQueueSortsNothing(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){"Enter": func(t *testing.T, d *bareDriver) {
		var last driver.Entry
		for range 50 {
			last = d.connectRival().enter()
		}
		d.inject(methodTxn, loseReply())
		_, ahead, err := d.session.Enter(d.ctx, jobQueue, nil)
		require.NoError(t, err)
		require.Equal(t, last.ID, ahead.ID)
		require.Zero(t, ahead.Revision, "it comes from the tail")
	}})
}

func TestReleaseNeedsNoPermissionForTheTail(t *testing.T) {
	runBare(t, map[string]func(*testing.T, *bareDriver){"Leave": func(t *testing.T, d *bareDriver) {
		d.connectRival().enter()
		own := d.enter() // writes the tail
		d.inject(methodTxn, refuse(rpctypes.ErrGRPCPermissionDenied))
		require.NoError(t, d.session.Leave(d.ctx, own))
		require.Len(t, d.list(), 1)
		require.NoError(t, d.session.Leave(d.ctx, d.enter()))
	}})
}

func TestInterruptedWaiterInALongQueueSortsNothing(t *testing.T) {
	t.Parallel()
	server, ctx := etcdtest.Start(t), testwait.Context(t)
	admin := server.Client(t)
	var last driver.Entry
	for range 50 {
		last, _ = enter(t, connect(t, admin))
	}
	var store driver.Store
	var sorted atomic.Int64
	store = etcd.NewStore(newEtcdClient(t, server.Addr(),
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if r, ok := req.(*pb.RangeRequest); ok && r.SortTarget == pb.RangeRequest_CREATE {
				sorted.Add(1)
			} else if ok {
				etcd.RestartWatches(store)
			}
			return invoke(ctx, method, req, reply, cc, opts...)
		}), "/test", quiet.TTL, quiet.Timeout)
	session := connectStore(t, store)
	own, ahead := enter(t, session)
	ahead, err := session.(driver.Advancer).Advance(ctx, own, *ahead)
	require.NoError(t, err)
	require.Equal(t, last.ID, ahead.ID)
	require.Zero(t, sorted.Load())

	t.Log("the predecessor's key is created again, behind the waiter")
	key := "/test/lock/job/" + last.ID
	deleted, err := admin.Delete(ctx, key, clientv3.WithPrevKV())
	require.NoError(t, err)
	put(t, admin, key, "{}", clientv3.WithLease(clientv3.LeaseID(deleted.PrevKvs[0].Lease)))
	ahead, err = session.Ahead(ctx, own)
	require.NoError(t, err)
	require.Less(t, ahead.Revision, last.Revision)

	t.Log("the waiter's own entry is removed")
	_, err = admin.Delete(ctx, "/test/lock/job/"+own.ID)
	require.NoError(t, err)
	_, err = session.(driver.Advancer).Advance(ctx, own, *ahead)
	require.ErrorIs(t, err, driver.ErrGone)
}

// countKeys returns the number of keys that a transaction has read.
func countKeys(txn *pb.TxnResponse) (n int64) {
	for _, r := range txn.GetResponses() {
		n += int64(len(r.GetResponseRange().GetKvs())) + countKeys(r.GetResponseTxn())
	}
	return n
}

// Enter skips its reads if two comparisons find the queue empty, one for each side of the session's own keys.
func TestEnterSeesEntriesOfOlderAndNewerSessions(t *testing.T) {
	t.Parallel()
	for holder := range 2 {
		raw := etcdtest.Start(t).Client(t)
		sessions := []driver.Session{connect(t, raw), connect(t, raw)}
		held, _ := enter(t, sessions[holder])
		own, ahead := enter(t, sessions[1-holder])
		require.False(t, own.Alone)
		require.NotNil(t, ahead)
		require.Equal(t, held.ID, ahead.ID)
	}
}

// A service that locks each order would otherwise keep one key for every order that was ever contended.
func TestDrainedQueueLeavesNoTail(t *testing.T) {
	t.Parallel()
	for _, waiters := range []int{1, 10, 60} {
		t.Run(fmt.Sprint(waiters), func(t *testing.T) {
			t.Parallel()
			server := etcdtest.Start(t)
			r := newRing(t, server, 1+waiters)
			require.Len(t, keys(t, server, "/test/tail/"), 1)
			for len(r.queue) > 0 {
				r.leave()
			}
			require.Empty(t, keys(t, server, "/test/tail/"))
		})
	}
}

func TestStaleTailOfALongQueueIsRemoved(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	raw := server.Client(t)
	m := mutex(t, newClientWithWindow(t, raw, 0), "job")
	for _, acquire := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
		for range 50 {
			put(t, raw, "/test/tail/lock/job", "1-1")
		}
		unlock(t, locktest.Lock(t, acquire))
		require.Empty(t, keys(t, server, "/test/tail/"))
	}
}

func TestLockWorksWithFewTxnOps(t *testing.T) {
	t.Parallel()
	addr := etcdtest.StartInstalled(t, "--max-txn-ops", "6")
	a, b := newClientWithWindow(t, newEtcdClient(t, addr), time.Minute), newClientWithWindow(t, newEtcdClient(t, addr), time.Minute)
	hold := lock(t, a, "job")
	waiter := lockAsync(testwait.Context(t), mutex(t, b, "job"))
	suite.WaitForEntries(t, a, "job", 2)
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
}
