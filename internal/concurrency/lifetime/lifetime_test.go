package lifetime

import (
	"testing"
	"testing/synctest"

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
