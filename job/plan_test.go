package job

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A scenario drives a plan against an in-memory record. By default, the job runs every minute.
type scenario struct {
	t    *testing.T
	plan *plan
	r    record
	situation
}

var midnight = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func newScenario(t *testing.T, o Options) *scenario {
	t.Helper()
	if o.Every == 0 && o.Cron == "" {
		o.Every = time.Minute
	}
	p, err := o.plan()
	require.NoError(t, err)
	s := &scenario{t: t, plan: p, situation: situation{self: Attempt{Token: 1}}}
	s.at(0)
	require.Equal(t, []string{"write"}, s.steps(), "the first step should store the schedule")
	return s
}

// at sets the clock to the given number of seconds after midnight.
func (s *scenario) at(seconds float64) *scenario {
	s.now = midnight.Add(time.Duration(seconds * float64(time.Second)))
	return s
}

// failover simulates another process acquiring the lock.
func (s *scenario) failover() *scenario {
	s.self.Token++
	s.heldSince = s.now
	return s
}

// steps applies steps until the plan runs an attempt or waits, and returns their descriptions.
func (s *scenario) steps() (done []string) {
	s.t.Helper()
	for len(done) < 10 {
		step := s.plan.step(s.r, s.situation)
		if step.write == nil {
			if len(done) == 0 && !step.wait.IsZero() {
				done = append(done, fmt.Sprintf("wait %g", step.wait.Sub(midnight).Seconds()))
			}
			return done
		}
		require.False(s.t, step.write.Settled.Before(s.r.Settled), "Settled moved backward")
		s.r = *step.write
		for _, e := range step.events {
			switch e.Kind {
			case Skipped:
				done = append(done, fmt.Sprintf("skip %d to %g", e.Skipped, e.Tick.Sub(midnight).Seconds()))
			case Ended:
				done = append(done, fmt.Sprintf("%s %g again %v", e.Attempt.Outcome, e.Attempt.Tick.Sub(midnight).Seconds(), e.Again))
			}
		}
		if a := step.run; a != nil {
			require.Equal(s.t, s.self.Token, a.Token)
			require.Equal(s.t, s.now, a.Started)
			require.Equal(s.t, s.r.Current, a)
			return append(done, fmt.Sprintf("run %g attempt %d missed %d", a.Tick.Sub(midnight).Seconds(), a.Attempt, a.Missed))
		}
		if len(step.events) == 0 {
			done = append(done, "write")
		}
	}
	s.t.Fatalf("too many steps: %v", done)
	return nil
}

func (s *scenario) expect(want ...string) *scenario {
	s.t.Helper()
	require.Equal(s.t, want, s.steps())
	return s
}

// finish ends the current attempt with err.
func (s *scenario) finish(err error) *scenario {
	s.t.Helper()
	require.NotNil(s.t, s.r.Current)
	s.r, _ = s.plan.end(s.r, *s.r.Current, err, s.now)
	return s
}

var errWork = errors.New("work failed")

func TestPlanRunsEachTickOnce(t *testing.T) {
	t.Parallel()
	for _, delivery := range []Delivery{AtMostOnce, AtLeastOnce} {
		s := newScenario(t, Options{Delivery: delivery}).expect("wait 60")
		s.at(59.999).expect("wait 60")
		s.at(60.001).expect("run 60 attempt 1 missed 0")
		require.Equal(t, delivery == AtMostOnce, !s.r.Settled.Before(midnight.Add(time.Minute)), "only AtMostOnce should settle a tick before its run")
		s.at(61).finish(nil).expect("wait 120")
		require.Equal(t, midnight.Add(time.Minute), s.r.Completed)
		require.Equal(t, Completed, s.r.Last.Outcome)
		s.failover().expect("wait 120")
		s.at(119).expect("wait 120")
	}
}

func TestPlanRetriesFailedRuns(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0").at(61).finish(errWork)
	s.expect("wait 120")
	require.Equal(t, Failed, s.r.Last.Outcome)
	require.Equal(t, errWork.Error(), s.r.Last.Error)
	require.Zero(t, s.r.Completed)

	s = newScenario(t, Options{Delivery: AtLeastOnce, RetryPause: 5 * time.Second})
	s.at(60).expect("run 60 attempt 1 missed 0").at(61).finish(errWork)
	s.expect("wait 66").at(65).failover().expect("wait 66").at(66).expect("run 60 attempt 2 missed 0")
	s.at(67).finish(errWork).at(72).expect("run 60 attempt 3 missed 0").at(73).finish(errWork)
	s.expect("wait 120")
	require.Equal(t, midnight.Add(time.Minute), s.r.Settled)
	require.Nil(t, s.r.Current)

	s = newScenario(t, Options{Delivery: AtLeastOnce})
	s.at(60).expect("run 60 attempt 1 missed 0").at(100).finish(errWork)
	s.at(99).expect("run 60 attempt 2 missed 0") // the clock is behind the failure time
	s.plan.maxAttempts = 1
	s.finish(errWork).expect("wait 120")
	s.plan.maxAttempts = 2
	s.at(120).expect("run 120 attempt 1 missed 0").finish(errWork)
	s.plan.maxAttempts = 1
	s.at(130).expect("write")
	s.expect("wait 180")
}

func TestPlanAbandonsCrashedRuns(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0")
	s.failover().at(75).expect("abandoned 60 again false")
	s.expect("wait 120")
	require.Equal(t, Abandoned, s.r.Last.Outcome)

	s = newScenario(t, Options{Delivery: AtLeastOnce, MaxAttempts: 2}).at(60).expect("run 60 attempt 1 missed 0")
	s.failover().at(75).expect("abandoned 60 again true", "run 60 attempt 2 missed 0")
	s.failover().at(3000).expect("abandoned 60 again false", "skip 48 to 2940", "run 3000 attempt 1 missed 0")

	s = newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0")
	s.plan.delivery = AtLeastOnce // the successor's option, but the tick was claimed with AtMostOnce
	s.failover().at(75).expect("abandoned 60 again false")
}

func TestPlanAppliesMissedPolicy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		o    Options
		at   float64
		want []string
	}{
		"late within Grace":       {Options{}, 119, []string{"run 60 attempt 1 missed 0"}},
		"latest within Grace":     {Options{}, 301, []string{"skip 4 to 240", "run 300 attempt 1 missed 0"}},
		"late beyond Grace":       {Options{Grace: 10 * time.Second}, 311, []string{"skip 5 to 300"}},
		"RunOnce":                 {Options{Missed: RunOnce, Grace: time.Second}, 311, []string{"run 300 attempt 1 missed 4"}},
		"RunOnce, one tick":       {Options{Missed: RunOnce}, 61, []string{"run 60 attempt 1 missed 0"}},
		"RunEach":                 {Options{Missed: RunEach}, 311, []string{"run 60 attempt 1 missed 0"}},
		"RunEach, over MaxMissed": {Options{Missed: RunEach, MaxMissed: 2}, 311, []string{"skip 3 to 180", "run 240 attempt 1 missed 0"}},
		"RunOnce after a year":    {Options{Missed: RunOnce}, 365 * 24 * 3600, []string{"run 3.1536e+07 attempt 1 missed 999"}},
	} {
		s := newScenario(t, c.o).at(c.at)
		require.Equal(t, c.want, s.steps(), name)
	}
	s := newScenario(t, Options{Missed: RunEach, MaxMissed: 3}).at(195).expect("run 60 attempt 1 missed 0")
	s.at(196).finish(nil).expect("run 120 attempt 1 missed 0").at(197).finish(nil)
	s.expect("run 180 attempt 1 missed 0").at(301).finish(nil)
	s.expect("run 240 attempt 1 missed 0").finish(nil).expect("run 300 attempt 1 missed 0").finish(nil).expect("wait 360")
}

func TestPlanHandlesTicksDuringLongRun(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0").at(185).finish(nil)
	s.expect("skip 2 to 180")
	s.expect("wait 240")
	s = newScenario(t, Options{Missed: RunOnce}).at(60).expect("run 60 attempt 1 missed 0").at(185).finish(nil)
	s.expect("run 180 attempt 1 missed 1").at(186).finish(nil).expect("wait 240")
	s = newScenario(t, Options{Delivery: AtLeastOnce, Missed: SkipMissed}).at(60).expect("run 60 attempt 1 missed 0").at(125).finish(errWork)
	s.at(135).expect("run 60 attempt 2 missed 0").at(136).finish(nil)
	s.expect("skip 1 to 120")
	s.expect("wait 180")
}

func TestPlanRunsOrReportsLateTicks(t *testing.T) {
	t.Parallel()
	const hour = 3600
	for name, c := range map[string]struct {
		missed        Missed
		at, suspended float64
		want          []string
		reported      int
	}{
		"outage":                 {at: 1.5 * hour, want: []string{"run 3600 attempt 1 missed 0"}},
		"long outage":            {at: 3.5 * hour, want: []string{"skip 2 to 7200", "run 10800 attempt 1 missed 0"}, reported: 2},
		"just over one interval": {at: 2*hour + 1, want: []string{"skip 1 to 3600", "run 7200 attempt 1 missed 0"}, reported: 1},
		"pause":                  {at: 2.5 * hour, suspended: 2.5 * hour, want: []string{"skip 2 to 7200"}},
		"short pause":            {at: hour + 30, suspended: hour + 30, want: []string{"run 3600 attempt 1 missed 0"}},
		"outage after a pause":   {at: 2.5 * hour, suspended: 1.5 * hour, want: []string{"skip 1 to 3600", "run 7200 attempt 1 missed 0"}},
		"SkipMissed":             {missed: SkipMissed, at: 1.5 * hour, want: []string{"skip 1 to 3600"}, reported: 1},
		"SkipMissed, pause":      {missed: SkipMissed, at: 1.5 * hour, suspended: 1.5 * hour, want: []string{"skip 1 to 3600"}},
		"RunOnce covers all":     {missed: RunOnce, at: 2.5 * hour, want: []string{"run 7200 attempt 1 missed 1"}},
		"RunEach over MaxMissed": {missed: RunEach, at: 11.5 * hour, want: []string{"skip 1 to 3600", "run 7200 attempt 1 missed 0"}, reported: 1},
	} {
		s := newScenario(t, Options{Every: time.Hour, Missed: c.missed})
		s.suspendedUntil = s.at(c.suspended).now
		require.Equal(t, c.want, s.at(c.at).steps(), name)
		require.Equal(t, c.reported, cmp.Or(s.r.Skipped, &LateTicks{}).Count, name)
	}

	s := newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0").at(610).finish(nil).expect("skip 9 to 600")
	require.Nil(t, s.r.Skipped, "ticks that came due during a run are not late")

	s = newScenario(t, Options{Every: 8 * time.Second}).at(25).expect("skip 2 to 16", "run 24 attempt 1 missed 0")
	require.Equal(t, 2, s.r.Skipped.Count, "however brief the outage")

	s = newScenario(t, Options{Every: time.Hour, Delivery: AtLeastOnce}).at(hour).expect("run 3600 attempt 1 missed 0")
	s.at(2.5*hour).failover().expect("abandoned 3600 again true", "run 3600 attempt 2 missed 0").finish(nil)
	s.expect("run 7200 attempt 1 missed 0") // it came due during the outage, not during the retry
}

func TestPlanSettlesDueTicksBeforeScheduleChange(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{Missed: RunOnce})
	var err error
	s.plan, err = Options{Every: time.Hour, Missed: RunOnce}.plan()
	require.NoError(t, err)
	s.at(90).failover().expect("run 60 attempt 1 missed 0")
	s.at(200).finish(nil).expect("write") // the old schedule ended with the takeover
	s.expect("wait 3600")
}

func TestPlanToleratesClockSkew(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{}).at(60).expect("run 60 attempt 1 missed 0").finish(nil)
	s.failover().at(55).expect("wait 120").at(60).expect("wait 120") // the successor's clock is behind
	s.at(120).expect("run 120 attempt 1 missed 0").finish(nil)
	s.at(-3600).expect("wait 180") // the clock is set back
	s.failover().at(300).expect("skip 2 to 240", "run 300 attempt 1 missed 0").finish(nil)
}

func TestPlanFinishesTickBeforeScheduleChange(t *testing.T) {
	t.Parallel()
	s := newScenario(t, Options{Cron: "@daily", Missed: RunEach, Delivery: AtLeastOnce})
	s.at(86400).expect("run 86400 attempt 1 missed 0")
	changed, err := Options{Every: time.Minute, Missed: RunEach, Delivery: AtLeastOnce}.plan()
	require.NoError(t, err)
	s.plan = changed
	s.failover().at(86430)
	s.expect("abandoned 86400 again true", "run 86400 attempt 2 missed 0")
	s.at(86440).finish(nil).expect("write")
	s.expect("wait 86460")
	require.Equal(t, "@every 1m0s", s.r.Schedule)
}

// Processes with skewed clocks take over, crash, fail and succeed at random. No tick may start more often than allowed,
// or after it was settled.
func TestPlanInvariantsHoldInRandomScenarios(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		o := Options{
			Delivery: Delivery(1 + random.IntN(2)), Missed: Missed(1 + random.IntN(4)), MaxAttempts: 1 + random.IntN(3),
			Grace: time.Duration(random.IntN(100)) * time.Second, MaxMissed: 1 + random.IntN(4),
		}
		s := newScenario(t, o)
		starts := map[time.Time]int{}
		var passed, skew float64
		for range 200 {
			passed += random.Float64() * 40
			if random.IntN(20) == 0 {
				passed += random.Float64() * 600
			}
			s.at(passed + skew)
			step := s.plan.step(s.r, s.situation)
			if step.write == nil {
				require.True(t, step.wait.After(s.now))
				if random.IntN(10) == 0 {
					skew = random.Float64()*40 - 20
					s.failover()
				}
				continue
			}
			require.False(t, step.write.Settled.Before(s.r.Settled))
			if a := step.run; a != nil {
				require.True(t, a.Tick.After(s.r.Settled), "seed %d: %v was settled", seed, a.Tick)
				require.False(t, a.Attempt == 1 && a.Tick.After(s.now), "a future tick was started")
				starts[a.Tick]++
				require.Equal(t, starts[a.Tick], a.Attempt)
			}
			s.r = *step.write
			if step.run == nil {
				continue
			}
			switch random.IntN(4) {
			case 0: // crash
				skew = random.Float64()*40 - 20
				s.failover()
			case 1:
				s.at(passed + skew).finish(errWork)
			default:
				passed += random.Float64() * 100
				s.at(passed + skew).finish(nil)
			}
		}
		for tick, n := range starts {
			if s.plan.delivery == AtMostOnce {
				require.Equal(t, 1, n, "seed %d: %v", seed, tick)
			}
			require.LessOrEqual(t, n, o.MaxAttempts*2-1)
		}
	}
}
