package lifetime

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCloseRejectsNewWorkAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		release := make(chan struct{})
		require.True(t, g.Go(func() { <-release }))
		require.True(t, g.Begin())
		done := g.Close()
		require.False(t, g.Begin())
		require.False(t, g.Go(func() { t.Error("ran after Close") }))

		close(release)
		synctest.Wait()
		select {
		case <-done:
			t.Fatal("the group finished while a call was in progress")
		default:
		}
		g.End()
		<-done
		<-g.Close()
	})
}

func TestCloseOfIdleGroupDoesNotWait(t *testing.T) {
	var g Group
	require.True(t, g.Begin())
	g.End()
	<-g.Close()
}

func TestStopCancelsAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		finished := false
		require.True(t, g.Go(func() {
			<-g.Context().Done()
			time.Sleep(time.Second)
			finished = true
		}))
		g.Close()
		require.True(t, g.Closed())
		require.NoError(t, g.Context().Err(), "Close alone lets the work continue")
		g.Stop()
		require.True(t, finished)
		g.Stop()
	})
}

func TestGoAlwaysRunsAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		<-g.Close()
		finished := false
		g.GoAlways(func() {
			time.Sleep(time.Second)
			finished = true
		})
		require.False(t, g.Begin())
		<-g.Close()
		require.True(t, finished)
	})
}

func TestGoPooledReusesIdleGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		goroutines := func() int {
			synctest.Wait()
			g.mu.Lock()
			defer g.mu.Unlock()
			return g.running
		}
		calls := 0
		for range 3 {
			require.True(t, g.GoPooled(func() { calls++ }))
			require.Equal(t, 1, goroutines())
		}
		require.Equal(t, 3, calls)

		release := make(chan struct{})
		for range 2 {
			require.True(t, g.GoPooled(func() { <-release }))
		}
		require.Equal(t, 2, goroutines(), "a busy goroutine must not delay other work")
		close(release)
		time.Sleep(idleTimeout)
		require.Zero(t, goroutines())

		require.True(t, g.GoPooled(func() {}))
		start := time.Now()
		<-g.Close()
		require.Zero(t, time.Since(start), "Close does not wait for the idle timeout")
		require.False(t, g.GoPooled(func() { t.Error("ran after Close") }))
	})
}
