package delivery

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThrottleFollowsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxRuns = 10
		var idle atomic.Bool
		var running atomic.Int32
		limit, finish := newThrottle(maxRuns, func() bool { return !idle.Load() }), make(chan struct{})
		for range 3 * maxRuns {
			go func() {
				limit.enter()
				defer limit.leave()
				running.Add(1)
				defer running.Add(-1)
				<-finish
			}()
		}
		requireRunning := func(want int) {
			t.Helper()
			time.Sleep(time.Second)
			require.EqualValues(t, want, running.Load())
		}
		requireRunning(minRuns)
		idle.Store(true)
		requireRunning(maxRuns)
		idle.Store(false)
		for range maxRuns {
			finish <- struct{}{}
		}
		requireRunning(minRuns)
		close(finish)
		requireRunning(0)
	})
}
