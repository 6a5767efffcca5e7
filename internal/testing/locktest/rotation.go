package locktest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// RequireRotation checks that a client with an adaptive TTL keeps its session while it holds a lock, and replaces it
// afterward without disturbing a watch. want is the effective TTL at the upper end of the client's range.
func RequireRotation(t *testing.T, c *recipes.Client, want time.Duration) {
	t.Helper()
	ctx := testwait.Context(t)
	mutexes := map[string]*recipes.Mutex{}
	for _, name := range []string{"first", "second", "rotated"} {
		var err error
		mutexes[name], err = c.Mutex(name, nil)
		require.NoError(t, err)
	}
	c.SetTargetTTL(0)
	first := Lock(t, mutexes["first"].Lock)
	c.SetTargetTTL(24 * time.Hour)
	second := Lock(t, mutexes["second"].Lock)
	require.Equal(t, first.SessionID(), second.SessionID())

	var rotated *recipes.Hold
	for change, err := range c.Watch(ctx, recipes.Filter{}) {
		require.NoError(t, err)
		if rotated == nil {
			Unlock(t, first)
			Unlock(t, second)
			rotated = Lock(t, mutexes["rotated"].Lock)
		}
		if change.Object.Name == "rotated" && len(change.Object.Entries) > 0 {
			require.Equal(t, want, change.Object.Entries[0].TTL)
			break
		}
	}
	require.NoError(t, ctx.Err())
	require.NotEqual(t, first.SessionID(), rotated.SessionID())
	require.Greater(t, rotated.Deadline(), first.Deadline())
	Unlock(t, rotated)
}
