package ratelimit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/ratetrace"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A simulation is a fleet on one store, in simulated time. The seed determines everything but goroutine scheduling.
type simulation struct {
	t          *testing.T
	rnd        *rand.Rand
	server     *memory.Server
	config     Config
	key        string
	latency    time.Duration // one way, at most
	timestamps bool          // the store timestamps its values, as ZooKeeper does
	strict     bool
}

var simulatedLimits = []Config{
	{Rate: Rate{1000, time.Hour}, Burst: 1000},
	{Rate: Rate{5, time.Minute}, Burst: 5},
	{Rate: Rate{1, 3 * time.Second}, Burst: 2},
	{Rate: PerSecond(10), Burst: 10},
	{Rate: PerSecond(100), Burst: 20},
	{Rate: PerSecond(100), Burst: 100},
	{Rate: PerSecond(100), Burst: 50, Slack: 100},
	{Rate: PerSecond(400), Burst: 400},
	{Rate: Rate{10, time.Minute}, Policy: Window},
	{Rate: Rate{300, time.Minute}, Policy: Window},
	{Rate: PerSecond(100), Policy: Window},
}

// simulate runs a test once per seed, as subtests named after the seeds. LIMITER_SEEDS overrides their number.
func simulate(t *testing.T, seeds int, test func(*simulation)) {
	t.Parallel()
	if n, err := strconv.Atoi(os.Getenv("LIMITER_SEEDS")); err == nil {
		seeds = n
	} else if testing.Short() {
		seeds = min(seeds, 2)
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 38))
				s := &simulation{t: t, rnd: rnd, server: memory.NewServer(), timestamps: rnd.IntN(2) == 0}
				s.key = []string{"", "ann"}[rnd.IntN(2)]
				s.latency = []time.Duration{200 * time.Microsecond, time.Millisecond, 3 * time.Millisecond}[rnd.IntN(3)]
				config := simulatedLimits[seed%uint64(len(simulatedLimits))]
				config.Mode = []Mode{Leased, Leased, Exact}[rnd.IntN(3)]
				var err error
				s.config, err = config.withDefaults()
				require.NoError(t, err)
				test(s)
			})
		})
	}
}

func (s *simulation) String() string {
	return fmt.Sprintf("%+v, key %q, latency %v, timestamps %t", s.config, s.key, s.latency, s.timestamps)
}

func (s *simulation) limit() ratetrace.Limit { return idealOf(s.config) }

func idealOf(c Config) ratetrace.Limit {
	return ratetrace.Limit{Tokens: float64(c.Rate.Tokens), Per: c.Rate.Per, Burst: float64(c.Burst)}
}

type simulatedProcess struct {
	*Limiter
	s *simulation
}

func (s *simulation) start() ratetrace.Process { return s.process() }

func (s *simulation) process() simulatedProcess {
	store := newStore(s.t, s.server, nil)
	if !s.timestamps {
		store = noTimestampStore{store}
	}
	client := clientOf(s.t, newSlowStore(store, s.rnd.Uint64(), s.latency))
	l := mustNew(s.t, client, &Options{Config: s.config, Strict: s.strict})
	p := simulatedProcess{l, s}
	s.t.Cleanup(func() { p.Stop(true) })
	return p
}

func (p simulatedProcess) decide(n int64) Decision {
	d, err := p.AllowN(context.Background(), p.s.key, n)
	assert.NoError(p.s.t, err)
	assert.False(p.s.t, d.Degraded)
	return d
}

func (p simulatedProcess) Allow(n int64) bool { return p.decide(n).OK }

func (p simulatedProcess) Stop(crash bool) {
	if !crash {
		assert.NoError(p.s.t, p.Close(context.Background()))
	}
	_ = p.client.Close()
	_ = p.Close(context.Background()) // fails without its client
}

func TestClientWithinHalfTheLimitIsNeverRefused(t *testing.T) {
	simulate(t, soak.Or(66, 220), func(s *simulation) {
		half := s.limit().Half()
		shape := ratetrace.RandomShape(s.rnd, half)
		results := ratetrace.Replay(shape.Generate(s.rnd, half, 600, 30*time.Minute), s.start)
		require.NotEmpty(s.t, results)
		require.Empty(s.t, ratetrace.Refused(results), "%v; %v", s, shape)
	})
}

func TestExactMatchesTheIdealLimiter(t *testing.T) {
	simulate(t, soak.Or(22, 66), func(s *simulation) {
		s.config.Mode, s.config.Slack = Exact, 0
		double := s.limit()
		double.Tokens, double.Burst = 2*double.Tokens, 2*double.Burst
		shape := ratetrace.RandomShape(s.rnd, s.limit())
		results := ratetrace.Replay(shape.Generate(s.rnd, double, 600, 10*time.Minute), s.start)
		require.Less(s.t, ratetrace.Overshoot(results, s.limit()), 1e-6, "%v; %v", s, shape)
		require.Empty(s.t, ratetrace.FalseRefusals(results, s.limit()), "%v; %v", s, shape)
	})
}

func TestOverloadNeverExceedsTheLimit(t *testing.T) {
	simulate(t, soak.Or(22, 66), func(s *simulation) {
		triple := s.limit()
		triple.Tokens, triple.Burst = 3*triple.Tokens, 3*triple.Burst
		shape := ratetrace.RandomShape(s.rnd, s.limit())
		results := ratetrace.Replay(shape.Generate(s.rnd, triple, 1500, 10*time.Minute), s.start)
		require.Less(s.t, ratetrace.Overshoot(results, s.limit()), float64(s.config.Slack)+1e-6, "%v; %v", s, shape)
	})
}

// A lone client exhausts its budget, keeps sending requests for a while, and then waits for RetryAfter.
func TestClientIsAdmittedAfterRetryAfter(t *testing.T) {
	simulate(t, soak.Or(33, 110), func(s *simulation) {
		var fleet []simulatedProcess
		for range []int{1, 2, 3, 8}[s.rnd.IntN(4)] {
			fleet = append(fleet, s.process())
		}
		n := 1 + s.rnd.Int64N(max(s.config.Limit()/[]int64{2, 1000, 1000}[s.rnd.IntN(3)], 1))
		for range 6 {
			var d Decision
			gap := min(s.limit().Interval(), time.Second) / []time.Duration{4, 100}[s.rnd.IntN(2)]
			for refusals := []int{1, 1, 10, 300}[s.rnd.IntN(4)]; refusals > 0; {
				time.Sleep(gap)
				if d = fleet[s.rnd.IntN(len(fleet))].decide(n); !d.OK {
					refusals--
				}
				if s.latency*4 > s.limit().Interval() && d.OK { // one caller can't outrun the refill
					n = min(n+1, s.config.Limit())
				}
			}
			refill := s.config.Rate.durationFor(n)
			if s.config.Policy == Window {
				refill = s.config.Rate.Per
			}
			require.LessOrEqual(s.t, d.RetryAfter, refill+2*s.config.leaseTTL(), "%v; %d tokens", s, n)
			time.Sleep(d.RetryAfter)
			server := fleet[s.rnd.IntN(len(fleet))]
			if s.rnd.IntN(4) == 0 {
				server = s.process()
			}
			require.True(s.t, server.Allow(n), "%v; %d processes, %d tokens, after %v", s, len(fleet), n, d.RetryAfter)
		}
	})
}

// TestOverloadAdmitsWhatTheIdealLimiterDoes offers 1.3 times the rate.
func TestOverloadAdmitsWhatTheIdealLimiterDoes(t *testing.T) {
	simulate(t, soak.Or(11, 33), func(s *simulation) {
		s.latency = min(s.latency, s.limit().Interval()/10)
		if s.config.Policy == Window { // a leased window loses about a period per window
			s.config.Period = min(max(s.config.Rate.Per/200, minPeriod), defaultPeriod)
		}
		offered := s.limit()
		offered.Tokens *= 1.3
		shape := ratetrace.RandomShape(s.rnd, s.limit())
		shape.Arrival, shape.Churn, shape.MaxTokens = ratetrace.Even, false, 1
		trace := shape.Generate(s.rnd, offered, int(max(soak.Or[int64](15, 40)*s.config.capacity(), 1000)), 20*time.Minute)
		ideal, want := &ratetrace.Ideal{Limit: s.limit()}, 0
		for _, r := range trace {
			if ideal.Allow(r.At, 1) {
				want++
			}
		}
		before := s.server.Counts().Commits
		got := len(trace) - len(ratetrace.Refused(ratetrace.Replay(trace, s.start)))
		s.t.Logf("%v; %v: admitted %d of %d with %d commits", s, shape, got, want, s.server.Counts().Commits-before)
		unspent := 1.0 // at the end of the trace
		if s.config.Mode == Leased {
			unspent += min(float64(s.config.Limit()), 3*s.config.Rate.perSecond()*s.config.period().Seconds())
		}
		require.GreaterOrEqual(s.t, float64(got), 0.98*float64(want)-unspent) // scheduling varies the result by 1%
	})
}
