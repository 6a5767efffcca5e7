package recipetest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

func returns(text string) func(context.Context, *recipes.Hold) (string, error) {
	return func(context.Context, *recipes.Hold) (string, error) { return text, nil }
}

// testOnce checks that concurrent callers with the same key share one run and its result.
func testOnce(t *testing.T, env *testEnv) {
	ctx := context.Background()
	var runs atomic.Int32
	var wg sync.WaitGroup
	for i := range 3 {
		o := onceWith(t, env.client(t, Options{}), recipes.OnceOptions{})
		for j := range 3 {
			wg.Go(func() {
				result, err := o.Do(ctx, "a/b", func(context.Context, *recipes.Hold) (string, error) {
					runs.Add(1)
					return "the one", nil
				})
				if err != nil || result != "the one" {
					t.Errorf("caller %d/%d: %q, %v", i, j, result, err)
				}
			})
		}
	}
	wg.Wait()
	require.EqualValues(t, 1, runs.Load())

	o := onceWith(t, env.client(t, Options{}), recipes.OnceOptions{})
	failure := errors.New("declined")
	_, err := o.Do(ctx, "fails", func(context.Context, *recipes.Hold) (string, error) { return "x", failure })
	require.ErrorIs(t, err, failure)
	result, err := o.Do(ctx, "fails", returns("later"))
	require.NoError(t, err)
	require.Equal(t, "later", result, "a failure is not recorded")

	_, err = onceWith(t, env.client(t, Options{}), recipes.OnceOptions{}).Do(ctx, "elsewhere", returns("first"))
	require.NoError(t, err)
	_, err = o.Do(ctx, "elsewhere", func(context.Context, *recipes.Hold) (string, error) { return "", failure })
	require.NoError(t, err, "the results that this client read earlier are out of date")

	_, err = o.Do(ctx, "big", returns(strings.Repeat("x", 70<<10)))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	for _, key := range []string{"", "a\n", strings.Repeat("k", 510)} {
		_, err = o.Do(ctx, key, returns("x"))
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	numbers, err := recipes.NewOnce[int](env.client(t, Options{}), "payments", nil)
	require.NoError(t, err)
	_, err = numbers.Do(ctx, "a/b", nil)
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = recipes.NewOnce[int](env.client(t, Options{}), "payments", &recipes.OnceOptions{MaxKeys: -1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testOnceLoss expires a caller's session during the operation. A second caller then runs it, and both must get the
// second caller's result.
func testOnceLoss(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	oa, ob := onceWith(t, a, recipes.OnceOptions{}), onceWith(t, b, recipes.OnceOptions{})
	result, err := oa.Do(ctx, "key", func(work context.Context, hold *recipes.Hold) (string, error) {
		env.server.Expire(t, hold.SessionID())
		await(t, work.Done(), "the caller to detect the loss")
		other, err := ob.Do(ctx, "key", func(_ context.Context, next *recipes.Hold) (string, error) {
			require.Greater(t, next.Token(), hold.Token())
			return "second", nil
		})
		require.NoError(t, err)
		require.Equal(t, "second", other)
		return "first", nil
	})
	require.NoError(t, err)
	require.Equal(t, "second", result, "the stored result wins")

	failure := errors.New("stopped")
	_, err = oa.Do(ctx, "other", func(work context.Context, hold *recipes.Hold) (string, error) {
		env.server.Expire(t, hold.SessionID())
		await(t, work.Done(), "the caller to detect the loss")
		return "", failure
	})
	require.ErrorIs(t, err, failure)
	require.ErrorIs(t, err, recipes.ErrLost)
}
