package zk

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// flatten moves the nodes of the work queue "work" to where v0.2.0 has stored them.
func flatten(t *testing.T, admin *gozk.Conn, root string) {
	for _, space := range []string{root + "/item", root + "/claim"} {
		names, _, err := admin.Children(space + "/!/work")
		require.NoError(t, ignoreNoNode(err))
		for _, name := range slices.Sorted(slices.Values(names)) {
			from := space + "/!/work/" + name
			children, _, err := admin.Children(from)
			require.NoError(t, err)
			createAll(t, admin, nil, space+"/"+name)
			for _, child := range children {
				data, _, err := admin.Get(from + "/" + child)
				require.NoError(t, err)
				createAll(t, admin, data, path.Join(space, name, child))
				require.NoError(t, admin.Delete(from+"/"+child, anyVersion))
			}
		}
	}
}

func TestFlatQueues(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	t.Run("Traffic", func(t *testing.T) {
		t.Parallel()
		testFlatItemCostsNoTraffic(t, s)
	})
	for name, open := range map[string]func(*testing.T, string) *recipes.Client{
		"Dial": func(t *testing.T, root string) *recipes.Client { return dial(t, urlFor(s, root), nil) },
		"Open": func(t *testing.T, root string) *recipes.Client {
			c, err := Open(testCtx(t), connectTo(t, s), withLongTimeouts(&Options{Root: root, TTL: quiet.TTL}))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return c
		},
	} {
		for test, run := range map[string]func(*testing.T, *gozk.Conn, string, func() *recipes.Queue[string]){
			"Items": testFlatItems, "Pause": testFlatPause, "Claim": testFlatClaim,
		} {
			t.Run(name+"/"+test, func(t *testing.T) {
				t.Parallel()
				root := rootFor(t)
				run(t, connectTo(t, s), root, func() *recipes.Queue[string] { return puttest.Queue(t, open(t, root)) })
			})
		}
	}
}

// testFlatItems uses a new client for each operation, which must not depend on what an earlier one has found.
func testFlatItems(t *testing.T, admin *gozk.Conn, root string, queue func() *recipes.Queue[string]) {
	ctx := testCtx(t)
	puttest.Add(t, queue(), puttest.Items(4, "old", false))
	flatten(t, admin, root)

	item, err := queue().Item(ctx, "0001")
	require.NoError(t, err)
	require.Equal(t, "old", item.Value)
	_, err = queue().Put(ctx, "new", &recipes.PutOptions{ID: "0001"})
	require.ErrorIs(t, err, recipes.ErrConflict)
	counts, err := puttest.Put(t, queue(), puttest.Items(6, "old", false))
	require.NoError(t, err)
	require.Equal(t, map[recipes.PutStatus]int{recipes.PutSkipped: 4, recipes.PutAdded: 2}, counts)
	require.NoError(t, queue().Remove(ctx, "0002"))
	_, err = queue().Put(ctx, "new", &recipes.PutOptions{ID: "0003", Replace: true})
	require.NoError(t, err)
	n, err := queue().Len(ctx)
	require.NoError(t, err)
	require.Equal(t, 5, n)

	var taken []string
	for worker := queue(); len(taken) < n; {
		item, err := worker.Take(ctx)
		require.NoError(t, err)
		taken = append(taken, item.ID()+item.Value)
		require.NoError(t, item.Ack(ctx))
	}
	if strings.Contains(t.Name(), "Open") { // the fallback watch can mistake a move for the work of another client
		slices.Sort(taken)
	}
	require.Equal(t, []string{"0000old", "0001old", "0003new", "0004old", "0005old"}, taken)
	left, err := queue().Items(ctx)
	require.NoError(t, err)
	require.Empty(t, left)
}

func testFlatPause(t *testing.T, admin *gozk.Conn, root string, queue func() *recipes.Queue[string]) {
	ctx := testCtx(t)
	require.NoError(t, queue().Pause(ctx, nil))
	flatten(t, admin, root)
	puttest.Add(t, queue(), puttest.Items(1, "", false))
	pause, err := queue().Paused(ctx)
	require.NoError(t, err)
	require.NotNil(t, pause)

	taken := make(chan error)
	go func(worker *recipes.Queue[string]) {
		_, err := worker.Take(ctx)
		taken <- err
	}(queue())
	eventually(t, "the worker to wait", func() bool {
		workers, _, _ := admin.Children(root + "/turn/work")
		return len(workers) > 0
	})
	require.NoError(t, queue().Resume(ctx))
	require.NoError(t, <-taken)
}

// testFlatClaim leaves an item with a worker of v0.2.0.
func testFlatClaim(t *testing.T, admin *gozk.Conn, root string, queue func() *recipes.Queue[string]) {
	ctx, first := testCtx(t), queue()
	puttest.Add(t, first, puttest.Items(2, "", false))
	_, err := first.Take(ctx)
	require.NoError(t, err)
	flatten(t, admin, root)

	worker := queue()
	item, err := worker.Take(ctx)
	require.NoError(t, err)
	require.Equal(t, "0001", item.ID())
	claim := root + "/claim/" + driver.Escape("work\x000000")
	entries, _, err := admin.Children(claim)
	require.NoError(t, err)
	require.NoError(t, admin.Delete(claim+"/"+entries[0], anyVersion))
	item, err = worker.Take(ctx)
	require.NoError(t, err)
	require.Equal(t, "0000", item.ID())
	require.Equal(t, 2, item.Attempt())
}

// testFlatItemCostsNoTraffic checks that a watch of a queue with a flat item does not receive the events of another queue.
func testFlatItemCostsNoTraffic(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	producer := dial(t, urlFor(s, root), nil)
	puttest.Add(t, puttest.Queue(t, producer), puttest.Items(1, "", false))
	flatten(t, connectTo(t, s), root)
	link := linkTo(t, s.Addrs()[0])
	var foreign atomic.Bool
	link.Observe(func(_ int, _ faultlink.Direction, data []byte) {
		foreign.CompareAndSwap(false, bytes.Contains(data, []byte("unrelated")))
	})
	worker := puttest.Queue(t, dial(t, "zk://"+link.Addr()+root, nil))
	_, err := worker.Take(testCtx(t))
	require.NoError(t, err)
	taken := make(chan error)
	go func() {
		_, err := worker.Take(testCtx(t))
		taken <- err
	}()
	for _, name := range []string{"unrelated", "work"} {
		q, err := recipes.NewQueue[string](producer, name, nil)
		require.NoError(t, err)
		_, err = q.Put(testCtx(t), "", nil)
		require.NoError(t, err)
	}
	require.NoError(t, <-taken)
	require.False(t, foreign.Load())
}

func TestListingOmitsMovedValue(t *testing.T) {
	item, claim := driver.Queue{Space: driver.SpaceItem, Name: "q\x001"}, driver.Queue{Space: driver.SpaceClaim, Name: "q\x001"}
	flat, grouped := []driver.Entry{{Queue: item, ID: "a"}, {Queue: claim, ID: "b"}}, []driver.Entry{{Queue: item, ID: "c"}, {Queue: claim, ID: "d"}}
	require.Equal(t, append([]driver.Entry{flat[1]}, grouped...), withoutMoved(flat, grouped))
}
