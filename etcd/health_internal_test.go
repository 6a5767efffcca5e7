package etcd

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestChecksBackOff(t *testing.T) {
	h := newStore(Options{TTL: DefaultTTL}).health
	checks := 0
	for elapsed := time.Duration(0); elapsed < 30*time.Second; checks++ {
		pause := h.pause(elapsed, time.Millisecond)
		if elapsed < 2*time.Second {
			require.LessOrEqual(t, pause, 500*time.Millisecond, "an election may be about to end")
		}
		elapsed += pause
	}
	require.Less(t, checks, 30)
	require.Equal(t, 2*time.Second, h.pause(0, time.Minute), "slow checks are rare, but never stop")
}

func TestTimeoutGrowsOnlyWhileTheMemberResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(Options{TTL: DefaultTTL})
		timeOut := func(responds bool) {
			start := time.Now()
			time.Sleep(s.attemptTimeout())
			if responds {
				s.health.slow.recordResponse(time.Now())
			}
			s.health.slow.recordStall(start, false)
		}
		timeOut(false)
		require.Equal(t, 3*time.Second, s.attemptTimeout())
		timeOut(true)
		require.Equal(t, 12*time.Second, s.attemptTimeout())
		timeOut(true)
		require.Equal(t, 24*time.Second, s.attemptTimeout())
		time.Sleep(2 * problemMemory)
		require.Equal(t, 3*time.Second, s.attemptTimeout())
	})
}
