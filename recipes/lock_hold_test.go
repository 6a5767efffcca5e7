package recipes_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestUnlockAfterMaxHoldSkipsMargin checks that Unlock frees the lock immediately after MaxHold, because the work
// has stopped.
func TestUnlockAfterMaxHoldSkipsMargin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{TTL: ttl, Link: link})
		defer c.Close()
		m := newMutex(t, c, "a", &recipes.MutexOptions{MaxHold: time.Second})
		for _, stalled := range []bool{false, true} {
			hold := locktest.Lock(t, m.Lock)
			<-hold.Context().Done()
			ended := time.Now()
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			if stalled {
				link.StallBoth()
			}
			var lost *recipes.LostError
			require.ErrorAs(t, hold.Unlock(ctx), &lost)
			require.Equal(t, recipes.LostMaxHold, lost.Reason)
			if !stalled {
				require.Equal(t, ended, time.Now())
			}
			link.Resume()
		}
	})
}

// TestUnlockWithOwnContext passes Unlock the context that Unlock itself cancels.
func TestUnlockWithOwnContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{TTL: ttl, Link: link})
		defer c.Close()
		hold := lock(t, c, "a")
		require.NoError(t, hold.Unlock(hold.Context()))
		hold = lock(t, c, "a")
		link.StallBoth()
		start := time.Now()
		require.ErrorIs(t, hold.Unlock(hold.Context()), context.DeadlineExceeded)
		require.Equal(t, 5*time.Second, time.Since(start), "CloseTimeout")
		link.Resume()
	})
}

// TestUnlockRacesWithSessionExpiry checks that Unlock's result and the context's cause are consistent, whichever
// wins.
func TestUnlockRacesWithSessionExpiry(t *testing.T) {
	server := memory.NewServer()
	c := open(t, server, nil)
	defer c.Close()
	for range 300 {
		hold := lock(t, c, "a")
		var wg sync.WaitGroup
		wg.Go(func() { server.Expire(hold.SessionID()) })
		err := hold.Unlock(context.Background())
		wg.Wait()
		cause := context.Cause(hold.Context())
		if err == nil {
			require.NotErrorIs(t, cause, recipes.ErrLost)
			continue
		}
		require.ErrorIs(t, err, recipes.ErrLost)
		require.True(t, errors.Is(cause, recipes.ErrLost) || errors.Is(cause, context.Canceled), "%v", cause)
	}
}
