package zk

import (
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A claimFixture is a worker whose root has been used before, so that its claims take one transaction.
type claimFixture struct {
	root   string
	admin  *gozk.Conn
	client *recipes.Client
	queue  *recipes.Queue[int]
}

func newClaimFixture(t *testing.T, s *zkserver.Server, opts *Options) *claimFixture {
	f := &claimFixture{root: opts.Root, admin: connectTo(t, s)}
	var err error
	opts.TTL = quiet.SessionTTL(t, opts.TTL)
	f.client, err = Dial(testCtx(t), "zk://"+s.Addrs()[0], withLongTimeouts(opts))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.client.Close()) })
	f.queue, err = recipes.NewQueue[int](f.client, "work", nil)
	require.NoError(t, err)
	require.NoError(t, f.putAndTake(t).Ack(testCtx(t)))
	return f
}

func (f *claimFixture) putAndTake(t *testing.T) *recipes.Item[int] {
	t.Helper()
	_, err := f.queue.Put(testCtx(t), 1, nil)
	require.NoError(t, err)
	item, err := f.queue.Take(testCtx(t))
	require.NoError(t, err)
	return item
}

func (f *claimFixture) children(t *testing.T, path string) []string {
	t.Helper()
	names, _, err := f.admin.Children(f.root + "/" + path)
	require.NoError(t, err)
	return names
}

func TestClaim(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	t.Run("AckLeavesNothing", func(t *testing.T) {
		const room = 8
		size := entrySize("/ack", "work\x00"+"ABCDEFGHIJKLMNOPQRSTUVWXYZ")
		f := newClaimFixture(t, s, &Options{Root: "/ack", MaxSessionBytes: room * size})
		for range 2 * room { // exceeds the budget if Ack does not return its space
			require.NoError(t, f.putAndTake(t).Ack(testCtx(t)))
		}
		require.Empty(t, f.children(t, "item/!/work"))
		require.Empty(t, f.children(t, "claim/!/work"))
	})
	t.Run("LaterEntryIsBehind", func(t *testing.T) {
		f := newClaimFixture(t, s, &Options{Root: "/behind"})
		item := f.putAndTake(t)
		dir := "claim/!/work/" + driver.Escape("work\x00"+item.ID())
		first := f.children(t, dir)
		_, err := f.admin.Create(f.root+"/"+dir+"/"+newPrefix(), nil, gozk.FlagEphemeralSequential, gozk.WorldACL(gozk.PermAll))
		require.NoError(t, err)
		queue := parseContenders(f.children(t, dir), false)
		require.False(t, ambiguous(queue))
		require.Equal(t, first, []string{queue[0].name})

		require.NoError(t, item.Ack(testCtx(t)), "the other entry keeps the container from being deleted")
		eventually(t, "only the other entry to remain", func() bool {
			names := f.children(t, dir)
			return len(names) == 1 && names[0] == queue[1].name
		})
	})
}

// TestServerRemovesTheContainerOfALostClaim checks that the node that a transaction creates is a container, which its
// stat does not show.
func TestServerRemovesTheContainerOfALostClaim(t *testing.T) {
	soak.Only(t)
	t.Setenv("_JAVA_OPTIONS", "-Dznode.container.checkIntervalMs=100")
	f := newClaimFixture(t, zkserver.Start(t, 1), &Options{Root: "/lost"})
	f.putAndTake(t)
	require.Len(t, f.children(t, "claim/!/work"), 1)
	require.NoError(t, f.client.Close())
	eventually(t, "the container to be removed", func() bool { return len(f.children(t, "claim/!/work")) == 0 })
}
