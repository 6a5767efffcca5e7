package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// TestFirstWriteIsNotRepeatedAfterDelete drops the reply to a register's first write, and deletes the value before the
// writer can check the outcome.
func TestFirstWriteIsNotRepeatedAfterDelete(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	server := startHarness(t)
	link := server.Link(t)
	open := func(o recipetest.Options) *recipes.Register[int] {
		o.Root = "/removed"
		c := server.Open(t, o)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		r, err := recipes.NewRegister[int](c, "value")
		require.NoError(t, err)
		return r
	}
	a, b := open(recipetest.Options{Link: link}), open(recipetest.Options{})
	none, err := a.Snapshot(ctx)
	require.NoError(t, err)
	link.StallReplies()
	written := make(chan error, 1)
	go func() {
		_, err := none.Swap(ctx, 1)
		written <- err
	}()
	var v recipes.Versioned[int]
	testwait.Eventually(t, "the write to be applied", func() bool {
		v, err = b.Get(ctx)
		return err == nil && v.Version != 0
	})
	require.NoError(t, b.Delete(ctx, v.Version))
	link.Cut()
	link.Resume()
	require.ErrorIs(t, <-written, recipes.ErrUnavailable)
	v, err = b.Get(ctx)
	require.NoError(t, err)
	require.Zero(t, v.Version)
}
