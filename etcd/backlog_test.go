package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/driver"
)

const unlimited = 1 << 30

// commit writes n revisions. Each has the given number of registers under root, with values of the given size.
func commit(t *testing.T, kv clientv3.KV, root string, n, changes, size int) {
	t.Helper()
	var ops []clientv3.Op
	for i := range changes {
		ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s/register/r%d/value", root, i), strings.Repeat("x", size)))
	}
	require.NoError(t, parallel.For(t.Context(), n, 32, func(ctx context.Context, _ int) error {
		_, err := kv.Txn(ctx).Then(ops...).Commit()
		return err
	}))
}

// A watchTap passes the requests of a client's watches to a function.
type watchTap struct {
	grpc.ClientStream
	sent func(*pb.WatchRequest)
}

func (w watchTap) SendMsg(m any) error {
	if request, ok := m.(*pb.WatchRequest); ok && w.sent != nil {
		w.sent(request)
	}
	return w.ClientStream.SendMsg(m)
}

// tappedStore returns a store for /lockctl whose watches go through tap.
func tappedStore(t *testing.T, addr string, tap watchTap) driver.Store {
	intercept := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (_ grpc.ClientStream, err error) {
		tap := tap
		tap.ClientStream, err = open(ctx, desc, cc, method, opts...)
		return tap, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{addr}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)},
	})
	require.NoError(t, err)
	store := etcd.NewStore(client, "/lockctl", quiet.TTL, quiet.Timeout)
	etcd.SetReplayLimits(store, unlimited, unlimited, unlimited, time.Hour)
	t.Cleanup(func() {
		require.NoError(t, store.Close())
		require.NoError(t, client.Close())
	})
	return store
}

// replay follows the store from its first revision until it has caught up. It returns the revision of the snapshot, and those of
// the changes after it.
func replay(t *testing.T, store driver.Store) (start uint64, changes []uint64) {
	t.Helper()
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	listing := false
	err := store.(driver.Journal).Follow(ctx, driver.Scope{Prefix: true}, driver.Position{Revision: 1}, func(ev driver.Event) {
		switch {
		case ctx.Err() != nil:
		case ev.Type == driver.Reset:
			start, listing = ev.Position.Revision, true
		case ev.Type == driver.Synced:
			listing = false
		case ev.Type == driver.Put && !listing:
			changes = append(changes, ev.Entry.Version)
		case ev.Type == driver.Lost:
			t.Errorf("the replay was interrupted: %v", ev.Err)
		case ev.Type == driver.Reached && !ev.Late:
			cancel()
		}
	})
	require.ErrorIs(t, err, context.Canceled)
	return start, changes
}

// revisions returns the revisions from first to last, each repeated.
func revisions(first, last uint64, repeats int) (all []uint64) {
	for r := first; r <= last; r++ {
		for range repeats {
			all = append(all, r)
		}
	}
	return all
}

func TestReplayStopsAtItsLimits(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	const last, perRevision = 3001, 4
	commit(t, server.Client(t), "/lockctl", last-1, perRevision, 100)
	for _, c := range []struct {
		name           string
		changes, bytes int
		scanTime       time.Duration
		start          uint64
	}{
		{"None", unlimited, unlimited, time.Hour, 1},
		{"Changes", 8_000, unlimited, time.Hour, last - 250 - 999},
		{"Bytes", unlimited, 500_000, time.Hour, last - 250},
		{"ScanTime", unlimited, unlimited, -time.Hour, last - 250 - 999},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var oldest atomic.Int64
			oldest.Store(last)
			store := tappedStore(t, server.Addr(), watchTap{sent: func(r *pb.WatchRequest) {
				if from := r.GetCreateRequest().GetStartRevision(); from != 0 {
					oldest.Store(min(oldest.Load(), from))
				}
			}})
			etcd.SetReplayLimits(store, unlimited, c.changes, c.bytes, c.scanTime)
			start, changes := replay(t, store)
			require.Equal(t, c.start, start)
			require.Equal(t, revisions(start+1, last, perRevision), changes)
			require.EqualValues(t, start, oldest.Load(), "the oldest revision that etcd had to scan")
		})
	}
}

// TestReplayInSharedCluster has more revisions in one long step than etcd sends at once.
func TestReplayInSharedCluster(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	kv := server.Client(t)
	commit(t, kv, "/lockctl", 1500, 1, 1)
	commit(t, kv, "/other", 1000, 1, 1)
	_, changes := replay(t, tappedStore(t, server.Addr(), watchTap{}))
	require.Equal(t, revisions(2, 1501, 1), changes)

	commit(t, kv, "/lockctl", 1, 1, 1)
	_, changes = replay(t, tappedStore(t, server.Addr(), watchTap{}))
	require.Equal(t, append(revisions(2, 1501, 1), 2502), changes)
}

// TestReplayOnSlowLink needs longer for one response than a watch may be silent.
func TestReplayOnSlowLink(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	commit(t, server.Client(t), "/lockctl", 70, 1, 100_000)
	link := newLink(t, server.Addr())
	link.Throttle(1_000_000)
	_, changes := replay(t, tappedStore(t, link.Addr(), watchTap{}))
	require.Equal(t, revisions(2, 71, 1), changes)
}

// TestEarlyProgressNotificationSkipsNothing precedes each event with a notification of a later revision, as older servers can.
func TestEarlyProgressNotificationSkipsNothing(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	kv := server.Client(t)
	commit(t, kv, "/lockctl", 3, 1, 1)
	store := etcd.NewStore(kv, "/lockctl", quiet.TTL, quiet.Timeout)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	events := (<-kv.Watch(t.Context(), "/lockctl/", clientv3.WithPrefix(), clientv3.WithRev(2))).Events
	header := &pb.ResponseHeader{Revision: 4}

	var got []string
	handle, wait := etcd.NewFollower(store, func(ev driver.Event) {
		if ev.Type == driver.Put {
			got = append(got, fmt.Sprint("put ", ev.Entry.Version))
		} else {
			got = append(got, fmt.Sprint("reached ", ev.Position.Revision, " late=", ev.Late))
		}
	})
	handle(&pb.WatchResponse{Header: header, Created: true})
	handle(&pb.WatchResponse{Header: header})
	wait()
	handle(&pb.WatchResponse{Header: header, Events: events[:1]})
	handle(&pb.WatchResponse{Header: header})
	require.Equal(t, []string{"reached 0 late=true", "reached 0 late=true", "put 2", "reached 2 late=true", "reached 2 late=true"}, got)

	got = nil
	wait()
	handle(&pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 9}})
	handle(&pb.WatchResponse{Header: header, Events: events}) // even after a long silence, no event is dropped
	require.Equal(t, []string{"reached 4 late=false", "put 3", "put 4", "reached 4 late=false"}, got)
}

func TestWatchFragmentsOnlyLargeValues(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	for size, want := range map[int]bool{100: false, 10_000: true} {
		commit(t, server.Client(t), "/lockctl", 1, 10, size)
		ctx, cancel := context.WithCancel(testwait.Context(t))
		store := tappedStore(t, server.Addr(), watchTap{sent: func(r *pb.WatchRequest) {
			if ctx.Err() == nil {
				require.Equal(t, want, r.GetCreateRequest().GetFragment())
			}
			cancel()
		}})
		require.ErrorIs(t, store.Watch(ctx, driver.Scope{Prefix: true}, func(driver.Event) {}), context.Canceled)
	}
}

// TestReconnectScansNoBacklog interrupts a holder and a waiter whose own keys have not changed for a long time.
func TestReconnectScansNoBacklog(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	opts := &etcd.Options{TTL: 8 * time.Second}
	hold, waiter := contend(t, dial(t, "etcd://"+link.Addr(), opts), dial(t, "etcd://"+link.Addr(), opts))
	awaitCalls := func(method string, n int) {
		before := server.Calls()[method]
		eventually(t, method, func() bool { return server.Calls()[method] >= before+n })
	}
	awaitCalls(etcdtest.LagCheck, 1)
	commit(t, server.Client(t), "/other", 100, 1, 1)
	awaitCalls(etcdtest.LagCheck, 2)

	server.OldestWatch()
	link.Cut()
	awaitCalls(etcdtest.LagCheck, 2)
	require.Greater(t, server.OldestWatch(), int64(100))
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
}

// TestIdleHolderWatchesFromItsLastRenewal also fails the read from which the watch of the session's key would restart.
func TestIdleHolderWatchesFromItsLastRenewal(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	var failed atomic.Bool
	failOnce := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if read, ok := req.(*pb.RangeRequest); ok && read.KeysOnly && failed.CompareAndSwap(false, true) {
			return errors.New("no reply")
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	store := etcd.NewStore(newEtcdClient(t, server.Addr(), failOnce), "/lockctl", quiet.TTL, quiet.Timeout)
	sess := connectStore(t, store)
	own, _ := enter(t, sess)
	verify := func() {
		_, err := sess.(driver.Verifier).Verify(t.Context(), []driver.Entry{own})
		require.NoError(t, err)
	}
	verify()
	eventually(t, "the watches of the session and its entry", func() bool { return server.Calls()["Watch"] == 2 })
	commit(t, server.Client(t), "/other", 100, 1, 1)
	require.NoError(t, sess.Renew(t.Context()))

	server.OldestWatch()
	etcd.RestartWatches(store)
	eventually(t, "the entry's watch to end", func() bool { return !etcd.WatchesOwnEntries(sess) })
	verify()
	eventually(t, "both watches to restart", func() bool { return server.Calls()["Watch"] == 4 })
	require.True(t, failed.Load())
	require.Greater(t, server.OldestWatch(), int64(100))
}
