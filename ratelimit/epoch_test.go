package ratelimit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/ratetrace"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// startSkewed returns a function that starts processes, every other one with its wall clock off by skew.
func (s *simulation) startSkewed(skew time.Duration) func() ratetrace.Process {
	started := 0
	return func() ratetrace.Process {
		p := s.process()
		started++
		if started%2 == 0 {
			p.wall = func() time.Time { return time.Now().Add(skew) }
		}
		return p
	}
}

func (s *simulation) overload(processes int) []ratetrace.Request {
	triple := s.limit()
	triple.Tokens, triple.Burst = 3*triple.Tokens, 3*triple.Burst
	shape := ratetrace.RandomShape(s.rnd, s.limit())
	shape.Processes, shape.Churn = processes, false
	return shape.Generate(s.rnd, triple, 1000, 5*time.Minute)
}

func TestSmallClockSkewCausesNoRefusals(t *testing.T) {
	tier.Long(t)
	simulate(t, 22, func(s *simulation) {
		half := s.limit().Half()
		shape := ratetrace.RandomShape(s.rnd, half)
		results := ratetrace.Replay(shape.Generate(s.rnd, half, 300, 30*time.Minute), s.startSkewed(5*time.Millisecond))
		require.Empty(s.t, ratetrace.Refused(results), "%v; %v", s, shape)
	})
}

func TestClockSkewDoesNotAccumulate(t *testing.T) {
	tier.Long(t)
	const skew = 40 * time.Millisecond
	simulate(t, 11, func(s *simulation) {
		results := ratetrace.Replay(s.overload(8), s.startSkewed(skew))
		stretched := s.limit()
		extra := stretched.Tokens * float64(skew) / float64(stretched.Per)
		if s.config.Policy == Window {
			stretched.Per, extra = stretched.Per-skew, 0
		}
		require.Less(s.t, ratetrace.Overshoot(results, stretched), float64(s.config.Slack)+extra+1e-6, "%v", s)
	})
}

func TestWrongClockRefillsAtMostOnce(t *testing.T) {
	tier.Long(t)
	simulate(t, 22, func(s *simulation) {
		skew := []time.Duration{time.Hour, -time.Hour}[s.rnd.IntN(2)]
		results := ratetrace.Replay(s.overload(2), s.startSkewed(skew))
		require.Less(s.t, ratetrace.Overshoot(results, s.limit()), float64(s.config.capacity()+s.config.Slack)+1e-6, "%v; %v", s, skew)
	})
}

func TestStrictIgnoresWallClocks(t *testing.T) {
	tier.Long(t)
	simulate(t, 22, func(s *simulation) {
		start := s.startSkewed([]time.Duration{time.Hour, -time.Second, 30 * time.Millisecond}[s.rnd.IntN(3)])
		results := ratetrace.Replay(s.overload(4), func() ratetrace.Process {
			p := start()
			p.(simulatedProcess).opts.Strict = true
			return p
		})
		require.Less(s.t, ratetrace.Overshoot(results, s.limit()), float64(s.config.Slack)+1e-6, "%v", s)
	})
}

func TestWallClocksAreTrustedAgainAfterSkew(t *testing.T) {
	tier.Long(t)
	simulate(t, 1, func(s *simulation) {
		s.config.Rate, s.config.Burst = PerSecond(100), 20
		state := func(p simulatedProcess) State {
			state, err := Inspect(s.t.Context(), p.client, KeyName("api", s.key))
			require.NoError(s.t, err)
			return state
		}
		fleet := []simulatedProcess{s.process(), s.process(), s.process()}
		wrong := s.process()
		wrong.wall = func() time.Time { return time.Now().Add(-time.Hour) }
		require.True(s.t, fleet[0].Allow(1))
		require.False(s.t, state(wrong).ClockSkew)
		require.True(s.t, wrong.Allow(1))
		require.True(s.t, state(wrong).ClockSkew)
		wrong.Stop(false)
		for i, start := 0, time.Now(); time.Since(start) < 2*skewCooldown; i++ {
			time.Sleep(200 * time.Millisecond)
			if ok := fleet[i%3].Allow(1); time.Since(start) > skewCooldown+time.Minute {
				require.True(s.t, ok, "after %v", time.Since(start))
			}
		}
		require.False(s.t, state(fleet[0]).ClockSkew)
	})
}
