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

// An AttachFunc calls the AttachDetached method of any client.
type AttachFunc func(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.Held, error)

// Attacher adapts an AttachDetached method.
func Attacher[H recipes.Held](attach func(context.Context, recipes.HoldKey, time.Duration) (H, error)) AttachFunc {
	return func(ctx context.Context, key recipes.HoldKey, d time.Duration) (recipes.Held, error) {
		return attach(ctx, key, d)
	}
}

// StopsWork checks that a release returns only after attached work has stopped, also if disconnect has cut off its client.
// That client must have [TTL].
func StopsWork(t *testing.T, name string, c Client, attach AttachFunc, disconnect func()) {
	for _, interfere := range []func(){func() {}, disconnect} {
		hold := First(t, c, name)
		finished, err := attach(testwait.Context(t), hold.Key, 0)
		require.NoError(t, err)
		work, err := attach(testwait.Context(t), hold.Key, 0)
		require.NoError(t, err)
		locktest.Unlock(t, finished)
		context.AfterFunc(work.Context(), func() { _ = work.Unlock(t.Context()) }) // it returns the cause, which is checked below
		interfere()

		require.True(t, release(t, c, hold))
		var lost *recipes.LostError
		require.ErrorAs(t, context.Cause(work.Context()), &lost)
		require.False(t, lost.StopBy().IsZero(), "the work must have had time to stop")
		require.Empty(t, inspect(t, c, name).Entries)
	}
}
