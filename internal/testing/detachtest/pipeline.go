package detachtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// AcquireAs starts to acquire one of the named locks for an hour, with the given ID.
func AcquireAs(t *testing.T, c Client, id string, names ...string) *locktest.Attempt[recipes.DetachedHold] {
	return locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		return c.AcquireAnyDetached(ctx, names, time.Hour, &recipes.DetachedOptions{ID: id, Backend: "here"})
	})
}

func cancel(t *testing.T, c Client, id string, names ...string) []string {
	t.Helper()
	released, _, err := c.CancelDetached(testwait.Context(t), id, names...)
	require.NoError(t, err)
	return released
}

// IDs checks that sequential and concurrent calls with one ID share one hold, also in a pool.
func IDs(t *testing.T, prefix string, open func() Client) {
	a, b, name := open(), open(), prefix+"deploy"
	blocker := First(t, a, name)
	require.True(t, blocker.Key.MatchesBackend("anywhere"))
	attempt, retry := AcquireAs(t, a, "run-1", name), AcquireAs(t, b, "run-1", name)
	require.True(t, release(t, a, blocker))
	hold := attempt.Granted(t)
	require.Equal(t, hold.Key, retry.Granted(t).Key)
	require.NotEqual(t, hold.Reused, retry.Hold.Reused)
	require.True(t, hold.Key.MatchesBackend("here"))
	require.False(t, hold.Key.MatchesBackend("elsewhere"))

	hold = renew(t, b, hold, 2*time.Hour)
	found, err := b.FindDetached(testwait.Context(t), "run-1", prefix+"other", name)
	require.NoError(t, err)
	require.Equal(t, hold.Key, found.Key)
	_, err = b.FindDetached(testwait.Context(t), "run-2", name)
	require.ErrorIs(t, err, recipes.ErrLost)
	require.Empty(t, cancel(t, b, "run-2", name))
	requireHeld(t, b, hold)
	require.Equal(t, []string{name}, cancel(t, b, "run-1", name))
	require.Empty(t, cancel(t, b, "run-1", name))

	x, y := prefix+"x", prefix+"y"
	for range 3 {
		attempt, retry = AcquireAs(t, a, "run-3", x, y), AcquireAs(t, b, "run-3", y, x)
		hold = attempt.Granted(t)
		require.Equal(t, hold.Key, retry.Granted(t).Key)
		other := AcquireAs(t, a, "run-4", x, y).Granted(t)
		require.NotEqual(t, hold.Key.Name(), other.Key.Name())
		require.Equal(t, []string{hold.Key.Name()}, cancel(t, a, "run-3", x, y))
		require.True(t, release(t, a, other))
	}
}
