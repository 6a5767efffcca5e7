package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/denystore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestHolderWithoutInbox checks that a holder that cannot receive notices warns, and still learns of a break.
func TestHolderWithoutInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, warnings := t.Context(), make(chan error, 1)
		trace := &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }}
		c := denystore.Open(t, memory.NewServer(), driver.SpaceInbox, &recipes.ClientOptions{Trace: trace})
		m, err := c.Mutex("deploy", nil)
		require.NoError(t, err)
		hold, err := m.Lock(ctx)
		require.NoError(t, err)
		synctest.Wait()
		require.Len(t, warnings, 1)
		require.ErrorIs(t, <-warnings, recipes.ErrDenied)

		lock, err := c.Inspect(ctx, "deploy")
		require.NoError(t, err)
		require.NoError(t, c.BreakNow(ctx, "deploy", lock.Entries[0], "stuck"))
		time.Sleep(time.Until(hold.Deadline()))
		require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	})
}
