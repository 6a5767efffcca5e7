package etcd_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// putItems stores n values of the given size as the items of a work queue under root.
func putItems(t *testing.T, kv clientv3.KV, root, queue string, n, size int) {
	t.Helper()
	value := fmt.Sprintf(`{"write":"w","value":%q}`, strings.Repeat("x", size))
	var ops []clientv3.Op
	for i := range n {
		ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s/item/%s%%00%05d/value", root, queue, i), value))
	}
	for batch := range slices.Chunk(ops, min(100, 1<<20/len(value))) {
		_, err := kv.Txn(testwait.Context(t)).Then(batch...).Commit()
		require.NoError(t, err)
	}
}

// onRange returns an interceptor that passes each successful read to f.
func onRange(f func(*pb.RangeRequest, *pb.RangeResponse)) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if read, ok := req.(*pb.RangeRequest); ok && err == nil {
			f(read, reply.(*pb.RangeResponse))
		}
		return err
	}
}

// snapshotReaders are the ways to read all entries in a scope.
var snapshotReaders = map[string]func(context.Context, driver.Store, driver.Scope) ([]driver.Entry, error){
	"List": func(ctx context.Context, s driver.Store, scope driver.Scope) ([]driver.Entry, error) {
		return s.List(ctx, scope)
	},
	"Watch": func(ctx context.Context, s driver.Store, scope driver.Scope) ([]driver.Entry, error) {
		return firstSnapshot(ctx, func(ctx context.Context, sink func(driver.Event)) error { return s.Watch(ctx, scope, sink) })
	},
	"Follow": func(ctx context.Context, s driver.Store, scope driver.Scope) ([]driver.Entry, error) {
		return firstSnapshot(ctx, func(ctx context.Context, sink func(driver.Event)) error {
			return s.(driver.Journal).Follow(ctx, scope, driver.Position{}, sink)
		})
	},
}

func firstSnapshot(ctx context.Context, watch func(context.Context, func(driver.Event)) error) (entries []driver.Entry, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	synced := false
	err = watch(ctx, func(ev driver.Event) {
		switch {
		case synced:
		case ev.Type == driver.Reset:
			entries = nil
		case ev.Type == driver.Put:
			entries = append(entries, ev.Entry)
		case ev.Type == driver.Synced:
			synced = true
			cancel()
		}
	})
	if synced {
		err = nil
	}
	return entries, err
}

func TestListingIsPaged(t *testing.T) {
	t.Parallel()
	const small, large, waiters = 1500, 60, 40
	server := etcdtest.Start(t)
	writer := server.Client(t)
	putItems(t, writer, "/test", "a", small, 10)
	putItems(t, writer, "/test", "b", large, 128<<10)
	lease, err := writer.Grant(testwait.Context(t), 600)
	require.NoError(t, err)
	for i := range waiters { // the order of the keys is the reverse of the queue's
		put(t, writer, fmt.Sprintf("/test/lock/job/1-%03d", waiters-i), "{}", clientv3.WithLease(lease.ID))
	}
	for name, read := range snapshotReaders {
		t.Run(name, func(t *testing.T) {
			requests := 0
			client := newEtcdClient(t, server.Addr(), onRange(func(req *pb.RangeRequest, resp *pb.RangeResponse) {
				size := 0
				for _, kv := range resp.Kvs {
					size += len(kv.Value)
				}
				requests++
				assert.LessOrEqual(t, size, 4<<20, "bytes in one reply")
				assert.Equal(t, pb.RangeRequest_NONE, req.SortOrder)
			}))
			entries, err := read(testwait.Context(t), etcd.NewStore(client, "/test", quiet.TTL, quiet.Timeout), driver.Scope{Prefix: true})
			require.NoError(t, err)
			require.Equal(t, small+large+waiters, len(entries))
			require.Less(t, requests, 70)
			queue := entries[small+large:]
			require.True(t, slices.IsSortedFunc(queue, func(a, b driver.Entry) int { return int(a.Revision) - int(b.Revision) }))
		})
	}
}

// TestPagedListingIsASnapshot replaces an item after the first page. The listing must reflect either none of that or,
// after a compaction, all of it.
func TestPagedListingIsASnapshot(t *testing.T) {
	t.Parallel()
	const items = 40
	server := etcdtest.Start(t)
	writer := server.Client(t)
	for name, read := range snapshotReaders {
		for _, compacted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " compacted=", compacted), func(t *testing.T) {
				ctx, root := testwait.Context(t), fmt.Sprint("/", name, compacted)
				putItems(t, writer, root, "a", items, 10)
				var once sync.Once
				client := newEtcdClient(t, server.Addr(), onRange(func(_ *pb.RangeRequest, page *pb.RangeResponse) {
					if !page.More {
						return
					}
					once.Do(func() {
						resp, err := writer.Txn(ctx).Then(
							clientv3.OpDelete(root+"/item/a%0000000/value"), clientv3.OpPut(root+"/item/a%00last/value", "{}")).Commit()
						require.NoError(t, err)
						if compacted {
							_, err = writer.Compact(ctx, resp.Header.Revision)
							require.NoError(t, err)
						}
					})
				}))
				entries, err := read(ctx, etcd.NewStore(client, root, quiet.TTL, quiet.Timeout), driver.Scope{Space: driver.SpaceItem, Prefix: true})
				require.NoError(t, err)
				require.Len(t, entries, items)
				require.Equal(t, compacted, entries[items-1].Queue.Name == "a\x00last")
			})
		}
	}
}

func TestListIDsOnly(t *testing.T) {
	t.Parallel()
	ctx, server := testwait.Context(t), etcdtest.Start(t)
	writer := server.Client(t)
	lease, err := writer.Grant(ctx, 600)
	require.NoError(t, err)
	var values atomic.Int64
	store := etcd.NewStore(newEtcdClient(t, server.Addr(), onRange(func(req *pb.RangeRequest, _ *pb.RangeResponse) {
		if !req.KeysOnly {
			values.Add(1)
		}
	})), "/test", quiet.TTL, quiet.Timeout)
	list := func() (ids []string) {
		entries, err := store.List(ctx, driver.Scope{Space: driver.SpaceLock, Name: "job", IDsOnly: true})
		require.NoError(t, err)
		for _, e := range entries {
			ids = append(ids, e.ID)
		}
		return ids
	}
	put(t, writer, "/test/lock/job/b-11", "{}", clientv3.WithLease(lease.ID))
	put(t, writer, "/test/lock/job/a-11", "{}", clientv3.WithLease(lease.ID))
	put(t, writer, "/test/lock/job/not an entry", "{}", clientv3.WithLease(lease.ID))
	require.Equal(t, []string{"b-11", "a-11"}, list())
	require.Zero(t, values.Load(), "reads of values")

	put(t, writer, "/test/lock/job/c", "", clientv3.WithLease(lease.ID)) // like the entries of etcd's own recipes
	put(t, writer, "/test/lock/job/d", "no lease")
	require.Equal(t, []string{"b-11", "a-11", "c"}, list())
}

// TestHoldSurvivesBulkReads reads a queue twice at once, over a link that needs longer than the TTL for one read.
func TestHoldSurvivesBulkReads(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const ttl, items, size = 4 * time.Second, 600, 8 << 10
	server := etcdtest.Start(t)
	putItems(t, server.Client(t), "/lockctl", "work", items, size)
	link := newLink(t, server.Addr())
	c := dial(t, "etcd://"+link.Addr(), &etcd.Options{TTL: ttl})
	hold := lock(t, c, "job")
	q, err := recipes.NewQueue[string](c, "work", nil)
	require.NoError(t, err)
	link.Throttle(1 << 20)
	var wg sync.WaitGroup
	wg.Go(func() {
		n, err := q.Len(testwait.Context(t))
		assert.NoError(t, err)
		assert.Equal(t, items, n)
	})
	wg.Go(func() {
		_, err := q.Take(testwait.Context(t))
		assert.NoError(t, err)
	})
	wg.Wait()
	require.NoError(t, context.Cause(hold.Context()))
	unlock(t, hold)
}

func TestListingSkipsRecords(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	writer := server.Client(t)
	putItems(t, writer, "/test", "a", 40, 10)
	put(t, writer, "/test/~record/pay%00ab/value", "{}")
	store := etcd.NewStore(newEtcdClient(t, server.Addr(), onRange(func(_ *pb.RangeRequest, resp *pb.RangeResponse) {
		for _, kv := range resp.Kvs {
			assert.NotContains(t, string(kv.Key), driver.SpaceRecord)
		}
	})), "/test", quiet.TTL, quiet.Timeout)
	for name, read := range snapshotReaders {
		entries, err := read(testwait.Context(t), store, driver.Scope{Prefix: true})
		require.NoError(t, err, name)
		require.Len(t, entries, 40, name)
	}
}
