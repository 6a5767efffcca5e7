package recipes_test

import (
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestWatchFreezes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := memory.Open(memory.NewServer(), nil)
		require.NoError(t, err)
		defer c.Close()
		next, stop := iter.Pull2(c.WatchFreezes(t.Context()))
		defer stop()
		targets := func() (all []string) {
			freezes, err, ok := next()
			require.True(t, ok)
			require.NoError(t, err)
			for _, f := range freezes {
				all = append(all, f.Target)
			}
			return all
		}
		require.Empty(t, targets())

		_, err = c.Freeze(t.Context(), "a/", nil)
		require.NoError(t, err)
		require.Equal(t, []string{"a/"}, targets())
		until := time.Now().Add(time.Hour)
		_, err = c.Freeze(t.Context(), "b/", &recipes.FreezeOptions{Until: until})
		require.NoError(t, err)
		require.Equal(t, []string{"a/", "b/"}, targets())

		require.Equal(t, []string{"a/"}, targets(), "an expiry is reported, although nothing is written")
		require.WithinDuration(t, until, time.Now(), 0)
		_, err = c.Unfreeze(t.Context(), "a/", "")
		require.NoError(t, err)
		require.Empty(t, targets())

		require.NoError(t, c.Close())
		_, err, _ = next()
		require.ErrorIs(t, err, recipes.ErrClosed)
	})
}
