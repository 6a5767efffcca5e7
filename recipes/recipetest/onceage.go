package recipetest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func onceWith(t testing.TB, c *recipes.Client, opts recipes.OnceOptions) *recipes.Once[string] {
	t.Helper()
	o, err := recipes.NewOnce[string](c, "payments", &opts)
	require.NoError(t, err)
	return o
}

// resultOf returns the recorded result for key, where the operation returns result.
func resultOf(t *testing.T, o *recipes.Once[string], key, result string) string {
	t.Helper()
	kept, err := o.Do(context.Background(), key, returns(result))
	require.NoError(t, err)
	return kept
}

// testOnceByAge fills a Once to its limit, which takes several pages to remove.
func testOnceByAge(t *testing.T, env *testEnv) {
	const keys = 520
	ctx, opts := context.Background(), recipes.OnceOptions{Retention: time.Hour, MaxKeys: keys + 1}
	c, other := env.client(t, Options{}), env.client(t, Options{})
	o := onceWith(t, c, opts)
	_, err := o.DoWithFingerprint(ctx, "ann/1", []byte("$5"), returns("first"))
	require.NoError(t, err)
	var runs atomic.Int64
	doKeys(t, o, 0, keys, 8, &runs)

	o = onceWith(t, other, opts)
	doKeys(t, o, 0, keys, 8, &runs)
	require.EqualValues(t, keys, runs.Load())
	_, err = o.Do(ctx, "one too many", nil)
	require.ErrorIs(t, err, recipes.ErrFull)
	_, err = o.DoWithFingerprint(ctx, "ann/1", []byte("$6"), nil)
	require.ErrorIs(t, err, recipes.ErrKeyReused)
	require.Equal(t, "first", resultOf(t, o, "ann/1", "again"))

	objects := listObjects(t, other, recipes.Filter{})
	require.Len(t, objects, 1)
	require.Equal(t, "0 running, reached its limit of 521 results", objects[0].Summary(time.Now()))
	require.Equal(t, "0 running, results kept for 1h", objects[0].Summary(time.Now().Add(time.Hour)))

	require.NoError(t, c.Close())
	require.NoError(t, other.Close())
	c = env.client(t, Options{})
	require.NoError(t, c.Remove(ctx, recipes.KindOnce, "payments"))
	require.Empty(t, listObjects(t, c, recipes.Filter{}))
	o = onceWith(t, c, recipes.OnceOptions{Retention: time.Hour, MaxKeys: 1}) // full if any record remains
	require.Equal(t, "again", resultOf(t, o, "ann/1", "again"))
}

// testOnceExpiry checks that a key runs again after its retention, and that expired results make room for new keys.
func testOnceExpiry(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	o := onceWith(t, env.client(t, Options{}), recipes.OnceOptions{Retention: time.Second, MaxKeys: 1})
	start := time.Now()
	resultOf(t, o, "a", "first")
	eventually(t, "the result to expire", func() bool { return resultOf(t, o, "a", "again") == "again" })
	require.Greater(t, time.Since(start), 990*time.Millisecond)
	eventually(t, "the result to be deleted", func() bool {
		_, err := o.Do(context.Background(), "b", returns("x"))
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrFull)
		}
		return err == nil
	})
	require.Greater(t, time.Since(start), 1990*time.Millisecond)
}

// testOnceImport checks that results by count still replay, also under a name that leaves no room for a key's hash.
func testOnceImport(t *testing.T, env *testEnv) {
	for _, name := range []string{"payments", strings.Repeat("n", 500)} {
		c := env.client(t, Options{})
		results, err := recipes.NewRegisterIn[[]map[string]string](c, driver.SpaceResult, name)
		require.NoError(t, err)
		_, err = results.Empty().Swap(t.Context(), []map[string]string{{"key": "a", "value": "first"}, {"key": "b", "value": "second"}})
		require.NoError(t, err)
		o, err := recipes.NewOnce[string](c, name, nil)
		require.NoError(t, err)
		for key, want := range map[string]string{"a": "first", "b": "second", "c": "new"} {
			require.Equal(t, want, resultOf(t, o, key, "new"))
		}
		left, err := results.Snapshot(t.Context())
		require.NoError(t, err)
		require.Zero(t, left.Version)
	}
}

func testOnceRemoveResult(t *testing.T, env *testEnv) {
	o, operator := onceWith(t, env.client(t, Options{}), recipes.OnceOptions{}), env.client(t, Options{})
	resultOf(t, o, "right", "first")
	resultOf(t, o, "wrong", "first")
	for _, want := range []bool{true, false} {
		removed, err := operator.RemoveOnceResult(t.Context(), "payments", "wrong")
		require.NoError(t, err)
		require.Equal(t, want, removed)
	}
	require.Equal(t, "second", resultOf(t, o, "wrong", "second"))
	require.Equal(t, "first", resultOf(t, o, "right", "second"))
}
