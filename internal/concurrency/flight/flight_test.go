package flight

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

var errClosed = errors.New("closed")

// A counter is a request that takes a second, and returns how many such requests had started with it.
type counter struct {
	Request[int32]
	started atomic.Int32
}

func newCounter(t *testing.T) *counter {
	c := &counter{}
	c.Owner, c.ErrClosed = &lifetime.Group{}, errClosed
	t.Cleanup(c.Owner.Stop)
	c.Do = func() (int32, error) {
		n := c.started.Add(1)
		time.Sleep(time.Second)
		return n, nil
	}
	return c
}

func result(t *testing.T, call *Call[int32]) int32 {
	t.Helper()
	n, err := call.Wait(t.Context())
	require.NoError(t, err)
	return n
}

func TestAnySharesOnlyACallInFlightWithTheSameKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[int32]
		c := newCounter(t)
		first := Any(&g, c.Request)
		require.Same(t, first, Any(&g, c.Request))
		synctest.Wait()
		other := c.Request
		other.Key = "other"
		require.EqualValues(t, 2, result(t, Any(&g, other)))
		require.EqualValues(t, 1, result(t, first))
		require.EqualValues(t, 3, result(t, Any(&g, c.Request)))
		require.Empty(t, g.calls)
	})
}

func TestRecentSharesAResultUntilItsMaximumAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[int32]
		c := newCounter(t)
		require.EqualValues(t, 1, result(t, Recent(&g, c.Request, time.Minute)))
		time.Sleep(time.Minute - 1)
		require.EqualValues(t, 1, result(t, Recent(&g, c.Request, time.Minute)))
		time.Sleep(time.Nanosecond)
		require.EqualValues(t, 2, result(t, Recent(&g, c.Request, time.Minute)))

		n, err := Fresh(t.Context(), &g, c.Request)
		require.NoError(t, err)
		require.EqualValues(t, 3, n, "a recent result is not fresh")

		Recent(&g, c.Request, time.Minute)
		time.Sleep(2 * time.Minute)
		g.mu.Lock()
		defer g.mu.Unlock()
		require.Empty(t, g.calls)
	})
}

func TestFreshNeverUsesAnOlderCall(t *testing.T) {
	for _, inline := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var g Group[int32]
			c := newCounter(t)
			if inline {
				c.Owner = nil
			}
			c.Do = func() (int32, error) {
				n := c.started.Add(1)
				if n == 1 { // later calls finish before all of their callers have woken up
					time.Sleep(time.Second)
				}
				return n, nil
			}
			results := make([]int32, 50)
			var callers sync.WaitGroup
			for i := range results {
				callers.Go(func() { results[i], _ = Fresh(t.Context(), &g, c.Request) })
				synctest.Wait()
			}
			callers.Wait()
			require.EqualValues(t, 1, results[0])
			for _, n := range results[1:] {
				require.EqualValues(t, 2, n)
			}
		})
	}
}

func TestCachedValueSavesTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[int32]
		c := newCounter(t)
		ready := time.Now().Add(time.Second)
		c.Cached = func() (int32, bool) { return -1, !time.Now().Before(ready) }
		first := Any(&g, c.Request)
		n, err := Fresh(t.Context(), &g, c.Request)
		require.NoError(t, err)
		require.EqualValues(t, -1, n, "the cache became usable during the older call")
		require.EqualValues(t, 1, result(t, first))
		require.EqualValues(t, -1, result(t, Any(&g, c.Request)))
		require.EqualValues(t, 1, c.started.Load())
	})
}

func TestCallOutlivesItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group[int32]
		c := newCounter(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 2 { // the first caller starts a call, and the second finds an older one
			_, err := Fresh(ctx, &g, c.Request)
			require.ErrorIs(t, err, context.Canceled)
		}
		call := Any(&g, c.Request)
		require.EqualValues(t, 1, result(t, call))
		for range 20 {
			_, err := call.Wait(ctx)
			require.NoError(t, err, "a result takes precedence over a cancellation")
		}
	})
}

func TestClosedOwnerFailsTheCall(t *testing.T) {
	var g Group[int32]
	c := newCounter(t)
	c.Owner.Stop()
	_, err := Recent(&g, c.Request, time.Minute).Wait(t.Context())
	require.ErrorIs(t, err, errClosed)
	require.Zero(t, c.started.Load())
	require.Empty(t, g.calls)
}
