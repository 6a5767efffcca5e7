//go:build unix

package supervise

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/internal/testing/outagesim"
	"github.com/lockctl/lockctl/recipes"
)

// TestCommandSurvivesOutageOfHalfTheTTL checks that lockctl's renewals keep a hold out of the grace period, in which the
// command receives SIGTERM.
func TestCommandSurvivesOutageOfHalfTheTTL(t *testing.T) {
	const ttl = outagesim.TTL
	const interval = ttl / backend.RenewalsPerTTL
	opts, grace := &recipes.ClientOptions{RenewalsPerTTL: backend.RenewalsPerTTL}, defaultGrace(ttl*7/8)
	for name, failure := range outagesim.Failures {
		t.Run(name, func(t *testing.T) {
			for start := interval / 5; start <= interval; start += interval / 5 {
				require.Greater(t, outagesim.Simulate(t, opts, failure, start, ttl/2), grace, "starting at %v", start)
			}
			require.Less(t, outagesim.Simulate(t, opts, failure, interval, ttl*13/24+time.Nanosecond), grace)
		})
	}
	require.Less(t, outagesim.Simulate(t, opts, outagesim.Failures["silent"], interval, ttl/2+time.Nanosecond), grace, "the figure is exact")
}

// TestGraceFollowsAdaptiveTTL checks that the grace period of a long TTL does not terminate a healthy command once the
// TTL has shrunk, and that a longer TTL counts only when the deadline reflects it.
func TestGraceFollowsAdaptiveTTL(t *testing.T) {
	var ttl time.Duration
	s := &supervisor{cmd: Command{TTL: func() time.Duration { return ttl }}}
	for _, step := range []struct{ ttl, remaining, want time.Duration }{
		{0, 56 * time.Second, 16 * time.Second},
		{64 * time.Second, 40 * time.Second, 16 * time.Second},
		{8 * time.Second, 7 * time.Second, 2 * time.Second},
		{64 * time.Second, 7 * time.Second, 2 * time.Second},
		{64 * time.Second, 56 * time.Second, 16 * time.Second},
	} {
		ttl = step.ttl
		s.updateGrace(step.remaining)
		require.Equal(t, step.want, s.grace, "%+v", step)
	}
}
