package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestBurstJoinsQueueAFewAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const callers = 100
		var sent atomic.Int64
		resume := make(chan struct{})
		c := openHooked(t, memory.NewServer(), hookedStore{before: func(op string) {
			if op == "enter" && sent.Add(1) <= 8 {
				<-resume
			}
		}})
		s := newSemaphore(t, c, callers)
		var attempts []*locktest.Attempt[*recipes.Hold]
		for range callers {
			attempts = append(attempts, locktest.Async(t.Context(), s.Lock))
		}
		synctest.Wait()
		inFlight := sent.Load()
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, timedOut := s.Lock(brief)
		_, other := newMutex(t, c, "another queue", nil).Lock(t.Context())
		close(resume)
		require.EqualValues(t, 8, inFlight)
		require.ErrorIs(t, timedOut, recipes.ErrUnavailable)
		require.ErrorIs(t, timedOut, context.DeadlineExceeded)
		require.NoError(t, other)
		for _, a := range attempts {
			locktest.Unlock(t, a.Granted(t))
		}
	})
}
