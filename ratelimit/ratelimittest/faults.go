package ratelimittest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testColdStart checks that a new process sees the tokens that accrued while no process was running.
func testColdStart(t *testing.T, env *suite.Env) {
	client := env.Client(t, recipetest.Options{})
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(4), Burst: 1})
	taken := 0
	start := time.Now()
	testwait.Eventually(t, "tokens to accrue between calls to Take", func() bool {
		d := take(t, client, "", 1)
		if d.OK {
			taken++
		}
		return taken == 4
	})
	require.LessOrEqual(t, float64(taken), 1+4*time.Since(start).Seconds())

	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(100), Burst: 50})
	f := newFleet(t, env)
	first := f.join(&ratelimit.Options{Timeout: testwait.Timeout})
	for until := time.Now().Add(time.Second); time.Now().Before(until); time.Sleep(time.Millisecond) {
		f.spend(first, 100) // drain the bucket
	}
	f.close(first)
	time.Sleep(700 * time.Millisecond) // no process is running
	second := f.join(&ratelimit.Options{Timeout: testwait.Timeout})
	require.True(t, f.allow(second, 20).OK, "the bucket should refill while no process is running")
	require.LessOrEqual(t, f.overshoot(50, ratelimit.PerSecond(100)), 0.0)
	f.close(second)
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(4), Burst: 1})
	for range 2 {
		take(t, client, "", 1)
	}
	d, err := ratelimit.Take(testwait.Context(t), client, name, "", 1, &ratelimit.Options{Strict: true})
	require.NoError(t, err)
	require.False(t, d.OK, "a strict process should count only the time that it has observed")
}

// startOutage stalls a process's link and waits for the process to notice. It then checks that decisions no longer wait
// for the store.
func startOutage(t *testing.T, f *fleet, l *ratelimit.Limiter, link recipetest.Link) {
	t.Helper()
	testwait.Eventually(t, "a first decision", func() bool { return f.allow(l, 1).OK })
	link.StallBoth()
	testwait.Eventually(t, "the outage to be noticed", func() bool { return f.allow(l, 1).Degraded })
	canceled, cancel := context.WithCancel(t.Context())
	cancel() // fails only the calls that would wait
	waited := 0
	for range 200 {
		from := time.Since(f.start)
		d, err := l.AllowN(canceled, "", 1)
		if err != nil {
			require.ErrorIs(t, err, context.Canceled)
			waited++
			d = f.allow(l, 1)
		} else if d.OK {
			f.record(from, 1)
		}
		require.True(t, d.Degraded)
	}
	require.Less(t, waited, 20, "decisions should not wait for an unreachable store")
}

// endOutage resumes the link and waits for the process to use the store again.
func endOutage(t *testing.T, f *fleet, l *ratelimit.Limiter, link recipetest.Link) {
	t.Helper()
	link.Resume()
	testwait.Eventually(t, "the store to be used again", func() bool {
		d := f.allow(l, 1)
		return d.OK && !d.Degraded
	})
}

func outageOptions(policy ratelimit.Unavailable) *ratelimit.Options {
	o := options(ratelimit.PerSecond(200), 20)
	o.OnUnavailable, o.Timeout = policy, 200*time.Millisecond
	return o
}

func testOutageClosed(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	l, link := f.joinWithLink(outageOptions(ratelimit.FailClosed))
	startOutage(t, f, l, link)
	for range 50 {
		d := f.allow(l, 1)
		require.False(t, d.OK)
		require.Positive(t, d.RetryAfter)
	}
	endOutage(t, f, l, link)
	require.LessOrEqual(t, f.overshoot(20, ratelimit.PerSecond(200)), 0.0)
}

func testOutageOpen(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	l, link := f.joinWithLink(outageOptions(ratelimit.FailOpen))
	startOutage(t, f, l, link)
	for range 50 {
		require.True(t, f.allow(l, 1).OK)
	}
	endOutage(t, f, l, link)
	client := env.Client(t, recipetest.Options{})
	testwait.Eventually(t, "degraded admissions to be reported", func() bool {
		f.allow(l, 1)
		return f.inspect(client).Admitted >= 250
	})
}

func testOutageDecay(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	l, link := f.joinWithLink(outageOptions(ratelimit.Decay))
	startOutage(t, f, l, link)
	start, before := time.Now(), f.total()
	admitted := 0
	testwait.Eventually(t, "decisions at the last known rate", func() bool {
		d := f.allow(l, 1)
		require.True(t, d.Degraded)
		if d.OK {
			admitted++
		}
		return admitted == 50
	})
	require.LessOrEqual(t, float64(f.total()-before), 201+200*time.Since(start).Seconds())
	endOutage(t, f, l, link)

	fresh, link := f.joinWithLink(outageOptions(ratelimit.Decay))
	link.StallBoth()
	testwait.Eventually(t, "the outage to be noticed", func() bool {
		d := f.allow(fresh, 1)
		require.False(t, d.OK, "a process that never reached the store has no share")
		return d.Degraded
	})
	link.Resume()
}

// testLostReplies drops the replies to writes. No token may be spent twice, and in Leased mode none may be lost.
func testLostReplies(t *testing.T, env *suite.Env) {
	const burst = 300
	for _, mode := range modes {
		simtime.Subtest(t, string(mode), func(t *testing.T) {
			env := *env
			env.Root += string(mode)
			f := newFleet(t, &env)
			o := options(noRefill, burst)
			o.Config.Mode = mode
			l, link := f.joinWithLink(o)
			other := f.join(o)
			for i := range 12 {
				link.LoseReply()
				if i%3 == 2 {
					link.Cut()
				}
				_, err := l.WaitN(testwait.Context(t), "", 10)
				require.NoError(t, err)
				f.record(time.Since(f.start), 10)
				f.spend(l, 5)
				f.spend(other, 5)
			}
			f.close(l)
			f.spend(other, burst)
			f.spend(other, burst)
			require.LessOrEqual(t, f.total(), int64(burst))
			if mode == ratelimit.Leased {
				f.drain(other, burst-f.total())
			}
		})
	}
}

// testRestart checks the upper bound across a restart of the store.
func testRestart(t *testing.T, env *suite.Env) {
	const burst = 400
	rate := ratelimit.PerSecond(400)
	f := newFleet(t, env)
	stop := f.spendInBackground(f.joinN(2, options(rate, burst)), 10)
	testwait.Eventually(t, "tokens to be spent", func() bool { return f.total() > burst })
	env.Server.Restart(t)
	before := f.total()
	testwait.Eventually(t, "tokens to be spent after the restart", func() bool { return f.total() > before+burst })
	stop()
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
}
