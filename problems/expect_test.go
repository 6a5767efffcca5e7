package problems

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// TestMonitorReportsMissingExpectedObjects uses rules that list exact names.
func TestMonitorReportsMissingExpectedObjects(t *testing.T) {
	t.Parallel()
	zk := Source{"zk", "zookeeper"}
	config, err := Read("", []byte(`rules:
  must-lead: {when: leaderless, names: [boss, other, "x*", y/], longer-than: 5m, except: [{names: other, enabled: false}]}
  must-tick: {when: job-late, names: nightly, longer-than: 1h}`))
	require.NoError(t, err)
	led := lock(recipes.KindElection, "boss", asLeader(entry("1", ann, start)))
	setup := func(existing ...recipes.Object) *simulation {
		c := newSimulation(config.Rules)
		c.Backend(etcd, time.Time{}, "", c.now)
		for _, o := range existing {
			c.Object(zk, o, false, c.now)
		}
		c.Expect(etcd, c.now)
		return c
	}
	t.Run("never seen", func(t *testing.T) {
		c := setup()
		require.Equal(t, []string{"must-lead boss begins at 5m0s", "must-tick nightly begins at 1h0m0s"}, c.runUntil(100*time.Hour))
		require.Equal(t, []string{"must-lead boss: expected to exist, but has never been observed", "must-tick nightly: expected to exist, but has never been observed"}, texts(c.Problems()))

		// The election appears on the other backend, and is later reported missing there. Unlike no-leader, the rule
		// that expects it never times out.
		c.Object(zk, led, false, c.now)
		require.Equal(t, []string{"must-lead boss is over at 100h1m0s"}, c.runUntil(101*time.Hour))
		c.Object(zk, recipes.Object{Kind: recipes.KindElection, Name: "boss"}, false, c.now)
		require.Equal(t, []string{"no-leader boss begins at 101h1m0s", "must-lead boss begins at 101h5m0s", "no-leader boss is over at 125h1m0s"}, c.runUntil(1000*time.Hour))
		require.Equal(t, "zk", c.Problems()[0].Backend)
		require.Equal(t, "no leader and no candidates", c.Problems()[0].Text)
	})
	t.Run("present, then removed", func(t *testing.T) {
		job := recipes.Object{Kind: recipes.KindJob, Name: "nightly", State: recipes.JobState{Record: []byte(`{}`)}}
		c := setup(led, job)
		require.Empty(t, c.runUntil(100*time.Hour))
		job.State = nil
		c.Object(zk, job, false, c.now)
		require.Equal(t, []string{"must-tick nightly begins at 101h0m0s"}, c.runUntil(200*time.Hour))
		require.Equal(t, []string{"must-tick nightly: the job no longer exists"}, texts(c.Problems()))
	})
	t.Run("backend unreachable", func(t *testing.T) {
		c := setup()
		c.Backend(zk, c.now, "refused", c.now)
		require.Equal(t, []string{"backend-away  begins at 2m0s"}, c.runUntil(50*time.Hour))
		c.Backend(zk, time.Time{}, "", c.now)
		require.Equal(t, []string{"backend-away  is over at 50h1m0s", "must-lead boss begins at 50h5m0s"}, c.runUntil(50*time.Hour+30*time.Minute))
	})
}

// TestMonitorRemembersEarlierTerms checks elections whose last term ended before the monitor started.
func TestMonitorRemembersEarlierTerms(t *testing.T) {
	t.Parallel()
	for end, want := range map[recipes.Ending][]string{
		"":                  {"no-leader e begins at 1m0s", "no-leader e is over at 24h1m0s"}, // no recorded end
		recipes.EndSession:  {"no-leader e begins at 0s", "no-leader e is over at 23h1m0s"},
		recipes.EndUnknown:  {"no-leader e begins at 0s", "no-leader e is over at 23h1m0s"},
		recipes.EndReleased: {},
	} {
		h := recipes.HoldRecord{Kind: recipes.KindElection, Name: "e", ID: "1", Token: 7, Owner: ann, End: end, Granted: recipes.Moment{At: start.Add(-2 * time.Hour)}}
		if end != "" {
			h.Ended.At = start.Add(-time.Hour)
		}
		c := newSimulation(Defaults())
		c.Remember(etcd, h, c.now)
		require.Equal(t, want, c.runUntil(100*time.Hour), end)
		require.Empty(t, c.states)
		require.Zero(t, c.abandoned)

		c = newSimulation(Defaults())
		c.object(lock(recipes.KindElection, "e", asLeader(entry("2", bob, start))))
		c.Remember(etcd, h, c.now)
		require.Empty(t, c.runUntil(100*time.Hour), "the election has a new leader")
	}
}
