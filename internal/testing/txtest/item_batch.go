package txtest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// swapsItems reports whether a store supports txstore.ItemOps.SwapItems.
func swapsItems(engine string) bool { return engine != "mysql" }

func testPutManyCommits(t *testing.T, e env) {
	var commits atomic.Int64
	c := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(b *txstore.Backend, _ *recipes.LeaseOptions) {
		b.Ops = Intercept(b.Ops, func(ctx context.Context, op string, write bool, send func(context.Context) (any, error)) (any, error) {
			reply, err := send(ctx)
			if write && err == nil && op != "Prune" {
				commits.Add(1)
			}
			return reply, err
		})
	})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	most := puttest.Commits{New: 1, Skipping: 1, Mixed: 8, Existing: 8}
	if !swapsItems(c.Engine()) {
		most.Mixed, most.Existing = 200, 1000
	}
	puttest.RunCommits(t, c, func() int { return int(commits.Load()) }, most)
}

// testItemSwaps checks which swaps of a batch are applied, and that the index and the log reflect them.
func testItemSwaps(t *testing.T, e env) {
	e.withBackend(t, e.name, func(_ context.Context, b txstore.Backend) {
		if !swapsItems(b.Leaser.Engine()) {
			t.Skip("the store replaces one item at a time")
		}
	})
	e.withItems(t, func(x *itemTest) {
		swap := func(id string, version uint64, inPlace bool) batch.Swap {
			s := batch.Swap{Old: driver.Entry{Queue: txstore.ItemRegister(itemQueue, id), Revision: version}, Value: []byte(storedItem("")), InPlace: inPlace}
			if version != 0 {
				s.Old.ID = "value"
			}
			return s
		}
		dead := func(id string) uint64 {
			return x.swap(txstore.ItemRegister(itemQueue, id), 0, []byte(storedItem(`,"dead":"failed"`)))
		}
		dead("exists")
		swaps := []batch.Swap{
			swap("exists", 0, false), swap("z", 0, false), swap("y", dead("y"), false), swap("changed", dead("changed")-1, true),
			swap("x", dead("x"), true), swap("overtakes", 0, false), swap("later", dead("later"), true),
		}
		scope := driver.Scope{Prefix: true}
		snapshot, err := x.ops.Read(x.ctx, scope)
		require.NoError(t, err)
		for _, want := range [][]bool{{false, true, true, false, true}, make([]bool, 5)} {
			applied, err := x.ops.SwapItems(x.ctx, swaps, false)
			require.NoError(t, err)
			require.Equal(t, want, applied)
		}
		changes, err := x.ops.Changes(x.ctx, scope, snapshot.Cursor)
		require.NoError(t, err)
		require.Len(t, changes.Changes, 3)
		require.ElementsMatch(t, []string{"exists", "changed", "later"}, x.list(dispatch.Dead))
		x.take(9, "z", "y", "x")
	})
}
