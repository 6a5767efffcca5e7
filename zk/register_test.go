package zk

import (
	"context"
	"fmt"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func TestRegisterContainers(t *testing.T) {
	t.Parallel()
	h := newHarness(t, 1)
	c := dial(t, "zk://"+h.links[0].Addr(), &Options{Root: "/containers"})
	const space = "/containers/register"
	store := func(t *testing.T, name string) recipes.Snapshot[int] {
		r, err := recipes.NewRegister[int](c, name)
		require.NoError(t, err)
		snap, err := r.Empty().Swap(testCtx(t), 1)
		require.NoError(t, err)
		return snap
	}
	children := func(t *testing.T, path string) []string {
		names, _, err := h.admin.Children(path)
		require.NoError(t, err)
		return names
	}
	cost := func(t *testing.T, f func()) recipetest.Cost {
		before := h.Cost(t)
		f()
		return h.Cost(t).Sub(before)
	}
	require.NoError(t, store(t, "first").Delete(testCtx(t))) // creates the space

	t.Run("Cost", func(t *testing.T) {
		var snap recipes.Snapshot[int]
		created := cost(t, func() { snap = store(t, "one") })
		deleted := cost(t, func() { require.NoError(t, snap.Delete(testCtx(t))) })
		require.Equal(t, []int{2, 0, 1, 0}, []int{created.Commits, created.Reads, deleted.Commits, deleted.Reads})
		require.Empty(t, children(t, space))
	})
	t.Run("Once", func(t *testing.T) {
		c := dial(t, "zk://"+h.links[0].Addr(), &Options{Root: "/keys"})
		once, err := recipes.NewOnce[int](c, "pay", &recipes.OnceOptions{Retention: time.Hour})
		require.NoError(t, err)
		_, err = once.Do(testCtx(t), "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil })
		require.NoError(t, err)
		require.Empty(t, children(t, "/keys/once"), "listings would have to read the containers of past keys")
		require.NoError(t, c.Close())
	})
	t.Run("Batch", func(t *testing.T) {
		var refs []recipes.SnapshotRef
		for i := range 20 {
			refs = append(refs, store(t, fmt.Sprint(i)).Ref())
		}
		require.Equal(t, 1, cost(t, func() {
			_, err := c.DeleteSnapshots(testCtx(t), refs)
			require.NoError(t, err)
		}).Commits)
		require.Empty(t, children(t, space))
	})
	t.Run("ContainerWithForeignNode", func(t *testing.T) {
		refs := []recipes.SnapshotRef{store(t, "shared").Ref(), store(t, "plain").Ref()}
		createAll(t, h.admin, nil, space+"/shared/other")
		deleted, err := c.DeleteSnapshots(testCtx(t), refs)
		require.NoError(t, err)
		require.Equal(t, []bool{true, true}, deleted)
		require.Equal(t, []string{"shared"}, children(t, space))
		require.Equal(t, []string{"other"}, children(t, space+"/shared"))
	})
	t.Run("ReadOnlySpace", func(t *testing.T) {
		createAll(t, h.admin, nil, space+"/provisioned")
		_, err := h.admin.SetACL(space, gozk.WorldACL(gozk.PermRead), anyVersion)
		require.NoError(t, err)
		require.NoError(t, store(t, "provisioned").Delete(testCtx(t)))
		require.Empty(t, children(t, space+"/provisioned"))

		r, err := recipes.NewRegister[int](c, "missing")
		require.NoError(t, err)
		_, err = r.Empty().Swap(testCtx(t), 1)
		require.ErrorIs(t, err, recipes.ErrDenied)
	})
}
