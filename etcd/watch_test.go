package etcd_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A viewer runs a watch in the background and records what it reports.
type viewer struct {
	mu     sync.Mutex
	locks  map[string]int // number of entries by lock name
	synced int
	lost   int
}

func startViewer(t testing.TB, c *recipes.Client) *viewer {
	t.Helper()
	v := &viewer{locks: map[string]int{}}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	go func() {
		for change, err := range c.Watch(ctx, recipes.Filter{}) {
			if err != nil {
				ended <- err
				return
			}
			v.apply(change)
		}
		ended <- nil
	}()
	v.until(t, "the watch to be live", func() bool { return v.synced > 0 })
	return v
}

func (v *viewer) apply(change recipes.Change) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch change.Kind {
	case recipes.ObjectChanged:
		v.locks[change.Object.Name] = len(change.Object.Entries)
	case recipes.WatchSynced:
		v.synced++
	case recipes.WatchLost:
		v.lost++
	}
}

// until waits until condition, which runs with v.mu held, is true.
func (v *viewer) until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	eventually(t, what, func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return condition()
	})
}

func TestWatchReportsOutage(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), etcd.WithoutKeepalive(etcd.Options{TTL: time.Hour})) // only the watch can detect the outage
	v := startViewer(t, c)
	hold := lock(t, c, "job")
	v.until(t, "the lock", func() bool { return v.locks["job"] == 1 })
	server.Stop()
	v.until(t, "the watch to report the outage", func() bool { return v.lost > 0 })
	synced := v.synced
	server.Start(t)
	v.until(t, "the watch to be live again", func() bool { return v.synced > synced })
	unlock(t, hold)
	v.until(t, "the lock to be free", func() bool { return v.locks["job"] == 0 })
}

func TestWatchReportsStalledConnection(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	a := dial(t, "etcd://"+server.Addr(), nil)
	v := startViewer(t, dial(t, "etcd://"+link.Addr(), nil))
	link.Stall(faultlink.Replies)
	hold := lock(t, a, "job")
	v.until(t, "the watch to report the stall", func() bool { return v.lost > 0 })
	link.Resume()
	v.until(t, "the lock", func() bool { return v.locks["job"] == 1 })
	unlock(t, hold)
	v.until(t, "the lock to be free", func() bool { return v.locks["job"] == 0 })
}

// compact discards the server's history and defragments it.
func compact(t testing.TB, server *etcdtest.Server) {
	t.Helper()
	ctx, c := context.Background(), server.Client(t)
	now, err := c.Put(ctx, "/elsewhere", "")
	require.NoError(t, err)
	_, err = c.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical())
	require.NoError(t, err)
	_, err = c.Defragment(ctx, server.Addr())
	require.NoError(t, err)
	require.NoError(t, c.Close())
}

// TestCompactionDoesNotDisturbWaitersOrWatches runs with and without a reconnect.
func TestCompactionDoesNotDisturbWaitersOrWatches(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	a, b := dial(t, "etcd://"+server.Addr(), nil), dial(t, "etcd://"+link.Addr(), nil)
	v := startViewer(t, b)
	for _, cut := range []bool{false, true} {
		hold, waiter := contend(t, a, b)
		v.until(t, "both entries", func() bool { return v.locks["job"] == 2 })
		for i := range 20 {
			unlock(t, lock(t, a, fmt.Sprint("other/", i)))
		}
		compact(t, server)
		if cut {
			link.Cut()
			compact(t, server)
		}
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
		v.until(t, "an empty queue", func() bool { return v.locks["job"] == 0 && (cut || v.lost == 0) })
	}
}

// TestWatchResyncsAfterCompaction delays a watch's events until the server has compacted them.
func TestWatchResyncsAfterCompaction(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	link := newLink(t, server.Addr())
	a := dial(t, "etcd://"+server.Addr(), nil)
	v := startViewer(t, dial(t, "etcd://"+link.Addr(), nil))
	for round := range 3 {
		gone, stays := lock(t, a, "gone"), lock(t, a, "stays")
		v.until(t, "both locks", func() bool { return v.locks["gone"] == 1 && v.locks["stays"] == 1 })
		synced := v.synced
		link.Stall(faultlink.Both)
		unlock(t, gone)
		added := lock(t, a, "new")
		unlock(t, lock(t, a, "unseen"))
		compact(t, server)
		link.Cut() // the watch reconnects after its revision was compacted
		link.Resume()
		v.until(t, "the watch to start over", func() bool { return v.synced > synced })
		v.until(t, "the final state", func() bool {
			return v.locks["gone"] == 0 && v.locks["stays"] == 1 && v.locks["new"] == 1 && v.locks["unseen"] == 0
		})
		unlock(t, stays)
		unlock(t, added)
		v.until(t, fmt.Sprint("the end of round ", round), func() bool { return v.locks["stays"] == 0 && v.locks["new"] == 0 })
	}
}

// TestIdleWatchDoesNotTimeOut watches for longer than watchTimeout while nothing is written.
func TestIdleWatchDoesNotTimeOut(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server, client := startAndDial(t)
	v := startViewer(t, client)
	before := server.Calls()["Range"]
	start := time.Now()
	v.until(t, "six seconds to pass", func() bool { return time.Since(start) > 6*time.Second })
	v.until(t, "the watch to be undisturbed", func() bool { return v.lost == 0 && v.synced == 1 })
	require.Equal(t, before, server.Calls()["Range"], "the watch must not restart")
}

func TestListRetriesUnansweredRequest(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	var requests atomic.Int32
	o := etcdtest.Options()
	o.GRPC = []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		if _, ok := req.(*pb.RangeRequest); ok && requests.Add(1) == 1 {
			<-ctx.Done()
		}
		return handle(ctx, req)
	})}
	server := etcdtest.StartWith(t, o)
	store := etcd.NewStore(server.Client(t), "/test", time.Minute, time.Second)
	ctx := testwait.Context(t)
	_, err := store.List(ctx, driver.Scope{Space: driver.SpaceLock, Name: "job"})
	require.NoError(t, err)
	require.Greater(t, requests.Load(), int32(1))
}

// TestWatchExtendsTimeoutForSlowListing makes the listing take longer than watchTimeout. The watch must report the
// failure, and allow more time for the next attempt.
func TestWatchExtendsTimeoutForSlowListing(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	o := etcdtest.Options()
	o.GRPC = []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		if read, ok := req.(*pb.RangeRequest); ok && string(read.Key) == "/lockctl/" && len(read.RangeEnd) > 0 {
			select {
			case <-ctx.Done():
			case <-time.After(7 * time.Second): // simulate a slow server
			}
		}
		return handle(ctx, req)
	})}
	server := etcdtest.StartWith(t, o)
	c := dial(t, "etcd://"+server.Addr(), nil)
	hold := lock(t, c, "job")
	v := startViewer(t, c)
	v.until(t, "the lock", func() bool { return v.locks["job"] == 1 && v.lost > 0 })
	unlock(t, hold)
	v.until(t, "the lock to be free", func() bool { return v.locks["job"] == 0 })
}
