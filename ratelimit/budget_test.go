package ratelimit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These tests check single steps of the arithmetic on which the upper bound rests. The model test checks their sum.

const oneSecond = int64(time.Second)

// bucketAt returns a bucket that gains 10 tokens per second, up to 100.
func bucketAt(t *testing.T, level int64) *record {
	config, err := Config{Rate: PerSecond(10), Burst: 100}.withDefaults()
	require.NoError(t, err)
	s := newRecord(config, "first")
	s.Level, s.Lag, s.Procs = level, 0, map[string]proc{}
	return s
}

func TestLeasesOccupyTheBucket(t *testing.T) {
	s := bucketAt(t, 0)
	s.Procs["a"] = proc{Out: 60, Until: 100 * oneSecond}
	s.advance(20 * oneSecond)
	require.EqualValues(t, 40, s.Level)
	s.advance(10 * oneSecond)
	require.Equal(t, 20*oneSecond, s.T, "time that goes back would be refilled twice")

	s.Level = s.Burst
	require.False(t, s.pristine(), "deleting the record would forget the lease")
	s.refund(10)
	require.Equal(t, s.Burst, s.Level)
}

func TestSlackIsOnlyForLeases(t *testing.T) {
	s := bucketAt(t, 0)
	s.Slack = 50
	s.advance(100 * oneSecond)
	require.Equal(t, s.Burst, s.Level)
}

func TestExpiredLeaseCountsAsSpent(t *testing.T) {
	s := bucketAt(t, 0)
	s.Procs["a"], s.Procs["b"] = proc{Out: 90, Until: 10 * oneSecond}, proc{Out: 5, Until: 20 * oneSecond}
	var c clock
	c.reset(s, 0)
	g := s.apply(update{id: "a", seq: 2, unspent: 40, returned: 50}, &c, 11*oneSecond)
	require.True(t, g.lost)
	require.EqualValues(t, 15, s.Level, "5 tokens of room until the expiry, and then one second of refill")
	require.EqualValues(t, 5, s.leased())
}

func TestLeaseOccupiesTheBucketUntilItIsSpent(t *testing.T) {
	s := bucketAt(t, 0)
	s.Procs["a"] = proc{Out: 100, Until: 100 * oneSecond}
	var c clock
	c.reset(s, 0)
	s.apply(update{id: "a", seq: 2, spentAt: 10 * oneSecond}, &c, 11*oneSecond)
	require.EqualValues(t, 10, s.Level, "one second of refill")
}

// TestAppliedUpdateIsRecognized checks what keeps a process from returning its tokens again after a lost reply.
func TestAppliedUpdateIsRecognized(t *testing.T) {
	s := bucketAt(t, 0)
	s.Procs["a"] = proc{Out: 90, Until: 100 * oneSecond, Seq: 1}
	var c clock
	c.reset(s, 0)
	for _, u := range []update{{id: "a", seq: 2, unspent: 40, returned: 50}, {id: "b", seq: 1, calls: []int64{1}}} {
		require.False(t, s.includes(u))
		s.apply(u, &c, 0)
		require.True(t, s.includes(u))
	}
}

func TestLowerBurstEmptiesTheExcess(t *testing.T) {
	s := bucketAt(t, 100)
	lower := s.Config
	lower.Burst = 10
	s.configure(lower, false)
	require.EqualValues(t, 10, s.free())
}

func TestUnlistedProcessPaysForItsTokens(t *testing.T) {
	s := bucketAt(t, 10)
	require.EqualValues(t, 8, s.grantWithoutLease(update{need: 8}).tokens)
	require.Equal(t, []int64{2, 8}, []int64{s.Level, s.Admitted})
	require.Zero(t, s.grantWithoutLease(update{need: 3}).tokens)
}

// A later writer catches up on the lag. That refill must not replace tokens that were taken from a full bucket.
func TestSpendingWithALagStartsABase(t *testing.T) {
	for name, tc := range map[string]struct {
		level, lag int64
		rebased    bool
	}{
		"full": {99, oneSecond, true}, "unknown": {0, unknown, true}, "room": {50, oneSecond, false}, "exact": {99, 0, false},
	} {
		s := bucketAt(t, tc.level)
		s.Lag = tc.lag
		s.spend(1, s.T)
		require.Equal(t, tc.rebased, s.Base > 0, name)
	}
	s := bucketAt(t, 50)
	s.Lag = unknown
	s.grant(update{id: "a", lease: 10, demand: 10})
	require.Positive(t, s.Base, "the expiry of a lease needs a known lag")
}

func TestClockNeverRunsAhead(t *testing.T) {
	s := bucketAt(t, 0)
	var c clock
	c.reset(s, 0)

	other := s.clone()
	other.Incarnation = "second"
	require.False(t, c.tracks(other))
	c.observe(other, 10*oneSecond)
	require.Equal(t, oneSecond, c.at(11*oneSecond, other), "a new record has its own time")

	other.rebase()
	require.False(t, c.tracks(other))
	c.observe(other, 20*oneSecond)
	require.Equal(t, oneSecond, c.at(21*oneSecond, other), "the time before a new base is lost")
	require.EqualValues(t, unknown, c.lag())

	other.T = 5 * oneSecond
	require.Equal(t, other.T, c.at(21*oneSecond, other))
}

// Only a version that follows the process's own write, in the current base and with a known lag, bounds the process's lag.
func TestClockBoundsItsLagByCausality(t *testing.T) {
	for name, tc := range map[string]struct {
		writer proc
		lag    int64
	}{
		"later":       {proc{T: 6 * oneSecond, Lag: oneSecond}, 2 * oneSecond},
		"earlier":     {proc{T: 5 * oneSecond}, unknown},
		"unknown lag": {proc{T: 6 * oneSecond, Lag: unknown}, unknown},
		"other base":  {proc{T: 6 * oneSecond, Base: 7}, unknown},
	} {
		s := bucketAt(t, 0)
		s.T, s.Lag = 5*oneSecond, unknown
		var c clock
		c.observe(s, 10*oneSecond)
		c.wrote(s, 10*oneSecond, 10*oneSecond)
		s.T, s.Procs["a"] = 6*oneSecond, tc.writer
		c.observe(s, 12*oneSecond)
		require.Equal(t, tc.lag, c.lag(), name)

		c.resetLag()
		c.observe(s, 13*oneSecond)
		require.EqualValues(t, unknown, c.lag(), name)
	}
}

func TestFloorRecoversOnlyTheRefillOfItsOwnRecord(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*record)
		level  int64
	}{
		"same":       {func(*record) {}, 20},
		"spent":      {func(s *record) { s.Admitted = 15 }, 5},
		"recreated":  {func(s *record) { s.Incarnation = "second" }, 0},
		"new config": {func(s *record) { s.Rate = PerSecond(40) }, 0},
	} {
		s := bucketAt(t, 0)
		var f floor
		f.observe(s, 0)
		tc.change(s)
		level, _ := f.at(s, 2*oneSecond)
		require.Equal(t, tc.level, level, name)
	}

	s := bucketAt(t, 90)
	var f floor
	f.observe(s, 0)
	s.Level, s.Admitted = 0, 90
	level, _ := f.at(s, 60*oneSecond)
	require.EqualValues(t, 10, level, "at worst, the tokens were taken after the bucket had overflowed")

	s.raise(level)
	require.Equal(t, []int64{10, oneSecond, 1}, []int64{s.Level, s.T, int64(s.Base)}, "no other process may refill the same time")
}

func windowOf(t *testing.T, tokens int64) *record {
	config, err := Config{Rate: Rate{tokens, time.Minute}, Policy: Window}.withDefaults()
	require.NoError(t, err)
	s := newRecord(config, "first")
	s.Lag, s.Procs = 0, map[string]proc{}
	return s
}

func TestExpiredLeaseStaysInTheWindow(t *testing.T) {
	s := windowOf(t, 100)
	s.Procs["a"] = proc{Out: 60, Until: oneSecond}
	var c clock
	c.reset(s, 0)
	s.apply(update{id: "b"}, &c, 2*oneSecond)
	require.EqualValues(t, 40, s.free())
	require.Equal(t, []slot{{0, 60}}, s.Slots, "older releases read only the slots")

	s.Procs["a"] = proc{Out: 30, Until: 10 * oneSecond}
	s.configure(bucketAt(t, 0).Config, false)
	require.EqualValues(t, 10, s.free())
	s.configure(windowOf(t, 100).Config, false)
	require.EqualValues(t, 60, s.Slots[0].Spent)
}

func TestNewRateDiscardsTheFractionOfAToken(t *testing.T) {
	s := bucketAt(t, 0)
	s.Rate, s.Part = Rate{1, time.Hour}, int64(time.Hour)/2
	s.configure(bucketAt(t, 0).Config, false)
	s.advance(1)
	require.Zero(t, s.Level)
}

// A record that expires or is deleted sooner would come back with a full budget.
func TestRecordLastsUntilItsBudgetIsFull(t *testing.T) {
	for range 20 { // the order of the leases is random
		s := bucketAt(t, 0)
		s.Procs["a"], s.Procs["b"] = proc{Out: 100, Until: 30 * oneSecond}, proc{Until: oneSecond}
		require.Equal(t, 40*time.Second, s.timeUntilPristine())
	}
	s := windowOf(t, 100)
	s.Slack = 10
	s.log(5, 0)
	require.Equal(t, time.Minute, s.timeUntilPristine())

	p := pruner{unused: time.Hour}
	require.False(t, p.prunable(bucketAt(t, 100), time.Now()))
	require.True(t, p.prunable(bucketAt(t, 100), time.Now().Add(-time.Hour)))
}
