package txtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testRejectedWritesNameTheCause imitates a replica, which serves reads but rejects writes with an error that is not
// permanent.
func testRejectedWritesNameTheCause(t *testing.T, e env) {
	const cause = "the server is read-only"
	increment := func(n int) (int, error) { return n + 1, nil }
	stored, err := recipes.NewRegister[int](e.client(t, "", 0), "stored")
	require.NoError(t, err)
	_, err = stored.Update(t.Context(), increment)
	require.NoError(t, err)
	c := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(b *txstore.Backend, o *recipes.LeaseOptions) {
		o.Client.ConnectTimeout = 3 * time.Second
		b.Ops = Intercept(b.Ops, func(ctx context.Context, _ string, write bool, send func(context.Context) (any, error)) (any, error) {
			if write {
				return nil, errors.New(cause)
			}
			return send(ctx)
		})
	})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	check := func(err error) {
		t.Helper()
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, cause)
		require.NotContains(t, err.Error(), "has changed")
	}

	ctx := testwait.Context(t)
	check(c.Remove(ctx, recipes.KindRegister, "stored"))
	_, err = lockers(t, c)["one permit"].Lock(ctx)
	check(err)
	require.NoError(t, ctx.Err(), "the calls give up by themselves")
	for _, name := range []string{"stored", "empty"} {
		register, err := recipes.NewRegister[int](c, name)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		_, err = register.Update(ctx, increment)
		cancel()
		check(err)
	}
}
