package problems

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

var (
	start = time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	etcd  = Source{"etcd", "etcd"}
	ann   = recipes.Owner{Program: "ann", Host: "a"}
	bob   = recipes.Owner{Program: "bob", Host: "b"}
)

func entry(id string, by recipes.Owner, since time.Time) recipes.Entry {
	return recipes.Entry{ID: id, Session: "s" + id, Kind: recipes.KindMutex, Owner: by, Since: since}
}

// lock returns a lock whose first entry has held it since joining the queue.
func lock(kind recipes.Kind, name string, entries ...recipes.Entry) recipes.Object {
	o := recipes.Object{Kind: kind, Name: name, Entries: entries, Holding: min(1, len(entries))}
	if len(entries) > 0 {
		o.HeldSince, o.HoldingSince = entries[0].Since, []time.Time{entries[0].Since}
	}
	return o
}

func asLeader(e recipes.Entry) recipes.Entry {
	e.Kind = recipes.KindElection
	e.Published = json.RawMessage(`{"lead":{"term":"1","value":"x","since":"2026-03-01T03:00:00Z"}}`)
	return e
}

func texts(all []Problem) []string {
	lines := []string{}
	for _, p := range all {
		lines = append(lines, fmt.Sprintf("%s %s: %s", p.Rule, p.Name, p.Text))
	}
	return lines
}

// A simulation runs a monitor with a fake clock.
type simulation struct {
	*Monitor
	now time.Time
}

func newSimulation(rules []Rule) *simulation { return &simulation{NewMonitor(rules), start} }

func (c *simulation) object(o recipes.Object) { c.Object(etcd, o, false, c.now) }

// runUntil advances the clock to the given offset from start. It returns the problems that began or ended, with their
// times.
func (c *simulation) runUntil(after time.Duration) (events []string) {
	events = []string{}
	collect := func(changes []Change) {
		for _, change := range changes {
			word := "begins"
			if !change.Over.IsZero() {
				word = "is over"
			}
			events = append(events, fmt.Sprintf("%s %s %s at %v", change.Problem.Rule, change.Problem.Name, word, c.now.Sub(start)))
		}
	}
	collect(c.Advance(c.now))
	for at, ok := c.Next(); ok && !at.After(start.Add(after)); at, ok = c.Next() {
		c.now = at
		collect(c.Advance(c.now))
	}
	c.now = start.Add(after)
	return events
}

func TestMonitorReportsFlappingProblemOnce(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.object(lock(recipes.KindMutex, "a", entry("1", ann, start), entry("2", bob, start.Add(time.Minute))))
	require.Empty(t, c.runUntil(30*time.Minute))
	require.Equal(t, []string{"lock-wait a begins at 31m0s"}, c.runUntil(time.Hour))
	require.Equal(t, []string{"lock-wait a: bob@b has been waiting for more than 30m; held by ann@a"}, texts(c.Problems()))

	// Bob stops waiting, but returns before the problem is resolved.
	c.object(lock(recipes.KindMutex, "a", entry("1", ann, start)))
	require.Empty(t, c.Problems())
	require.Empty(t, c.runUntil(time.Hour+30*time.Second))
	c.object(lock(recipes.KindMutex, "a", entry("1", ann, start), entry("2", bob, start.Add(2*time.Minute))))
	require.Empty(t, c.runUntil(2*time.Hour))
	c.object(lock(recipes.KindMutex, "a", entry("1", ann, start)))
	require.Equal(t, []string{"lock-wait a is over at 2h1m0s", "lock-held a begins at 4h0m0s"}, c.runUntil(5*time.Hour))

	// Stale state neither starts nor resolves a problem.
	c.Object(etcd, lock(recipes.KindMutex, "a"), true, c.now)
	require.Empty(t, c.runUntil(6*time.Hour))
	require.Len(t, c.Problems(), 1)
	c.object(lock(recipes.KindMutex, "a"))
	require.Equal(t, []string{"lock-held a is over at 6h1m0s"}, c.runUntil(7*time.Hour))
	require.Empty(t, c.states, "the monitor forgets removed objects")
}

func TestMonitorLeaderlessElections(t *testing.T) {
	t.Parallel()
	led := lock(recipes.KindElection, "e", asLeader(entry("1", ann, start)))
	gone := recipes.Object{Kind: recipes.KindElection, Name: "e"}
	ended := func(how recipes.Ending) recipes.HoldRecord {
		return recipes.HoldRecord{
			Kind: recipes.KindElection, Name: "e", ID: "1", Owner: ann, End: how,
			Granted: recipes.Moment{At: start}, Ended: recipes.Moment{At: start.Add(time.Hour)},
		}
	}
	t.Run("held forever", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.object(lock(recipes.KindElection, "e", asLeader(entry("1", ann, start)), entry("2", bob, start)))
		require.Empty(t, c.runUntil(1000*time.Hour))
	})
	t.Run("abandoned", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.object(led)
		require.Empty(t, c.runUntil(time.Hour))
		c.object(gone)
		c.Ended(etcd, ended(recipes.EndSession), c.now)
		require.Equal(t, []string{"no-leader e begins at 1h1m0s", "no-leader e is over at 25h1m0s"}, c.runUntil(100*time.Hour))
		require.Empty(t, c.states)
		require.Zero(t, c.abandoned)
	})
	t.Run("ended on purpose", func(t *testing.T) {
		for _, first := range []bool{true, false} {
			c := newSimulation(Defaults())
			c.object(led)
			if first {
				c.Ended(etcd, ended(recipes.EndReleased), c.now)
			}
			c.object(gone)
			if !first {
				c.Ended(etcd, ended(recipes.EndReleased), c.now)
			}
			require.Empty(t, c.runUntil(100*time.Hour))
			require.Empty(t, c.states)
			require.Zero(t, c.abandoned)
		}
	})
	t.Run("leader lost before it was observed", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.Ended(etcd, ended(recipes.EndSession), c.now)
		require.Equal(t, []string{"no-leader e begins at 1m0s"}, c.runUntil(time.Hour))
	})
	t.Run("ended on purpose before it was observed", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.Ended(etcd, ended(recipes.EndReleased), c.now)
		c.object(led) // an older snapshot arrives late
		c.object(gone)
		require.Empty(t, c.runUntil(100*time.Hour))
		require.Empty(t, c.states)
	})
	t.Run("never led, and gone", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.object(gone)
		require.Empty(t, c.runUntil(100*time.Hour))
	})
	t.Run("candidates only", func(t *testing.T) {
		c := newSimulation(Defaults())
		c.object(lock(recipes.KindElection, "e", entry("1", ann, start), entry("2", bob, start)))
		require.Equal(t, []string{"no-leader e begins at 1m0s"}, c.runUntil(time.Hour))
		require.Equal(t, []string{"no-leader e: no leader: ann@a is the first of 2 candidates but has not taken over"}, texts(c.Problems()))
		c.object(led)
		require.Equal(t, []string{"no-leader e is over at 1h1m0s"}, c.runUntil(2*time.Hour))
	})
}

// TestMonitorRestartsThresholdAfterOutage makes the backend unreachable before an election has been leaderless for long
// enough.
func TestMonitorRestartsThresholdAfterOutage(t *testing.T) {
	t.Parallel()
	candidates := lock(recipes.KindElection, "e", entry("1", ann, start))
	c := newSimulation(Defaults())
	c.object(candidates)
	require.Empty(t, c.runUntil(30*time.Second))
	c.Object(etcd, candidates, true, c.now)
	require.Empty(t, c.runUntil(time.Hour))
	c.object(candidates)
	require.Equal(t, []string{"no-leader e begins at 1h1m0s"}, c.runUntil(2*time.Hour))
	c.Object(etcd, candidates, true, c.now)
	require.Empty(t, c.runUntil(3*time.Hour))
	c.object(candidates)
	require.Empty(t, c.runUntil(4*time.Hour), "an active problem continues through an outage")
}

func TestMonitorUsesWallClock(t *testing.T) {
	t.Parallel()
	m, now := NewMonitor([]Rule{{ID: "mine", When: Held, LongerThan: 4 * time.Hour, Severity: Warning}}), time.Now()
	m.Object(etcd, lock(recipes.KindMutex, "a", entry("1", ann, now)), false, now)
	at, ok := m.Next()
	require.True(t, ok)
	require.Equal(t, now.Round(0).Add(4*time.Hour), at, "the monotonic clock stands still while the machine sleeps")
}

func TestMonitorSurvivesMalformedObject(t *testing.T) {
	t.Parallel()
	m := NewMonitor(Defaults())
	m.Object(etcd, recipes.Object{Kind: recipes.KindMutex, Name: "a", Holding: 2, Entries: make([]recipes.Entry, 1)}, false, start)
	m.Object(etcd, lock(recipes.KindMutex, "b", entry("1", ann, start)), false, start)
	require.Len(t, m.Advance(start.Add(5*time.Hour)), 1)
}

func TestMonitorReportsExpiredDetachedHold(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.Ended(etcd, recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: "a", ID: "1", Owner: ann, End: recipes.EndSession, Reason: recipes.ReasonDetached + "2026-03-01T03:00:00Z",
		Granted: recipes.Moment{At: start}, Ended: recipes.Moment{At: start},
	}, c.now)
	c.runUntil(0)
	require.Equal(t, []string{"lock-lost a: lost by ann@a: its detached hold expired at 2026-03-01T03:00:00Z without a release"}, texts(c.Problems()))
}

func TestMonitorReportsLostLockAndOutage(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.Ended(etcd, recipes.HoldRecord{
		Kind: recipes.KindMutex, Name: "a", ID: "1", Owner: ann, End: recipes.EndSession,
		Granted: recipes.Moment{At: start}, Ended: recipes.Moment{At: start},
	}, c.now)
	require.Equal(t, []string{"lock-lost a begins at 0s"}, c.runUntil(0))
	require.Equal(t, []string{"lock-lost a: lost by ann@a: its session ended at 2026-03-01T03:00:00Z"}, texts(c.Problems()))
	require.Equal(t, []string{"lock-lost a is over at 16m0s"}, c.runUntil(time.Hour))

	c.Backend(etcd, c.now, "refused", c.now)
	require.Equal(t, []string{"backend-away  begins at 1h2m0s"}, c.runUntil(2*time.Hour))
	require.Equal(t, []string{"backend-away : unreachable: refused"}, texts(c.Problems()))
	c.Backend(etcd, time.Time{}, "", c.now)
	require.Equal(t, []string{"backend-away  is over at 2h1m0s"}, c.runUntil(3*time.Hour))
	require.Empty(t, c.states)
}

// TestEvaluate uses one object for each kind of problem, and some similar objects that have none.
func TestEvaluate(t *testing.T) {
	t.Parallel()
	now := start.Add(5 * time.Hour)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	stored := func(record string) recipes.State { return recipes.JobState{Record: json.RawMessage(record)} }
	job := func(name, record string, entries ...recipes.Entry) recipes.Object {
		o := lock(recipes.KindJob, name, entries...)
		o.State = stored(record)
		return o
	}
	attempt := func(tick, ended, outcome string) string {
		return fmt.Sprintf(`{"tick":"2026-03-01T%sZ","attempt":1,"session":"s1","started":"2026-03-01T%sZ","ended":"2026-03-01T%[3]sZ","outcome":%[4]q,"error":"full"}`, tick, tick, ended, outcome)
	}
	runner := entry("1", ann, start)
	skipped := func(name, completed, at string) recipes.Object {
		return job(name, `{"schedule":"@every 1m0s","settled":"2026-03-01T07:59:00Z","completed":"`+completed+
			`","skipped":{"latest":"2026-03-01T00:00:00Z","count":1,"at":"2026-03-01T`+at+`Z"}}`, runner)
	}
	objects := []recipes.Object{
		lock(recipes.KindMutex, "held", entry("1", ann, start)),
		lock(recipes.KindMutex, "daemons/x", entry("1", ann, start)),
		lock(recipes.KindMutex, "deploy/x", entry("1", ann, ago(3*time.Hour))),
		lock(recipes.KindMutex, "short", entry("1", ann, ago(3*time.Hour))),
		lock(recipes.KindJob, "job", runner),
		{Kind: recipes.KindQueue, Name: "queue", State: recipes.QueueState{Items: []*recipes.ItemInfo{
			{ID: "1", At: start, Due: now.Add(time.Hour)}, {ID: "2", At: ago(2 * time.Hour)}, {ID: "3", At: start, Dead: "attempt 2 failed: no disk"},
		}}},
		{Kind: recipes.KindQueue, Name: "young", State: recipes.QueueState{Items: []*recipes.ItemInfo{{ID: "1", At: ago(time.Minute)}}}},
		// Fails every minute.
		job("failing", `{"schedule":"@every 1m0s","settled":"2026-03-01T07:59:00Z","completed":"2026-03-01T07:00:00Z","last":`+attempt("07:59:00", "07:59:30", "failed")+`}`, runner),
		// Has failed once, a moment ago.
		job("once", `{"schedule":"@every 1m0s","settled":"2026-03-01T07:59:00Z","completed":"2026-03-01T07:58:00Z","last":`+attempt("07:59:00", "07:59:30", "failed")+`}`, runner),
		job("new", `{"schedule":"@every 1m0s","settled":"2026-03-01T07:59:00Z","last":`+attempt("07:59:00", "07:59:30", "failed")+`}`, runner),
		job("late", `{"schedule":"@every 1h0m0s","settled":"2026-03-01T04:00:00Z","completed":"2026-03-01T04:00:00Z","last":`+attempt("04:00:00", "04:00:01", "completed")+`}`),
		job("dead", `{"schedule":"@every 24h0m0s","settled":"2026-02-28T00:00:00Z","current":`+attempt("00:00:00", "00:00:00", "")+`}`),
		job("malformed", `[1]`),
		job("interrupted", `{"schedule":"@every 1m0s","settled":"2026-03-01T07:59:00Z","completed":"2026-03-01T07:58:00Z","last":`+
			strings.Replace(attempt("07:59:00", "07:59:30", "failed"), "{", `{"interrupted":1,`, 1)+`}`, runner),
		skipped("skipped", "2026-02-28T00:00:00Z", "01:00:00"),
		skipped("skipped-lately", "2026-03-01T07:58:00Z", "07:50:00"),
		skipped("skipped-long-ago", "2026-03-01T07:58:00Z", "01:00:00"),
	}
	config, err := Read("", []byte(`rules: {lock-held: {except: [{names: daemons/, enabled: false}, {names: deploy/, longer-than: 2h, severity: critical}]}}`))
	require.NoError(t, err)
	require.Equal(t, []string{
		"lock-held deploy/x: held for more than 2h by ann@a",
		"job-failed dead: the process died during the run scheduled for 2026-03-01T00:00:00Z, and no other process is running the job",
		"job-failed failing: last run (scheduled for 2026-03-01T07:59:00Z) failed: full",
		"lock-held held: held for more than 4h by ann@a",
		"job-failed interrupted: last run (scheduled for 2026-03-01T07:59:00Z) failed: full",
		"job-late late: the run scheduled for 2026-03-01T05:00:00Z has not started: no process is running the job",
		"job-failed new: last run (scheduled for 2026-03-01T07:59:00Z) failed: full",
		"dead-letters queue: 1 dead letter; reason: attempt 2 failed: no disk",
		"queue-old queue: an item is still unfinished more than 1h after it became due",
		"job-skipped skipped: the run scheduled for 2026-03-01T00:00:00Z was skipped for being late",
		"job-skipped skipped-lately: the run scheduled for 2026-03-01T00:00:00Z was skipped for being late",
	}, texts(Evaluate(config.Rules, etcd, objects, now)))
}

func TestMatch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pattern, name string
		want          bool
	}{
		{"a", "a", true},
		{"a", "ab", false},
		{"a/", "a/b", true},
		{"a/", "a", false},
		{"*", "", true},
		{"*/a", "b/c/a", true},
		{"a*b*c", "abc", true},
		{"a*b*c", "axbxc", true},
		{"a*b*c", "acb", false},
		{"aa*a", "aa", false},
		{"*-standby", "db-standby", true},
		{"*-standby", "db-standby-2", false},
	} {
		require.Equal(t, c.want, match(c.pattern, c.name), "%s %s", c.pattern, c.name)
	}
}

// TestMonitorWithManyLocks checks that, in a large fleet, Advance reports only the locks that are due.
func TestMonitorWithManyLocks(t *testing.T) {
	t.Parallel()
	const many = 50_000
	m := NewMonitor(Defaults())
	held := func(i int) recipes.Object {
		return lock(recipes.KindMutex, fmt.Sprint(i), entry("1", ann, start.Add(time.Duration(i)*time.Second)))
	}
	for i := range many {
		m.Object(etcd, held(i), false, start)
	}
	require.Len(t, m.due, many)
	require.Empty(t, m.Advance(start.Add(4*time.Hour-time.Second)))
	now := start.Add(4*time.Hour + 9*time.Second)
	require.Len(t, m.Advance(now), 10)
	require.Len(t, m.Problems(), 10)

	m.Resync(now, func() { m.Object(etcd, held(3), false, now) })
	require.Equal(t, []string{"lock-held 3: held for more than 4h by ann@a"}, texts(m.Problems()))
	require.Len(t, m.Advance(now.Add(time.Hour)), 9)
	require.Len(t, m.states, 1)
	require.Len(t, m.tracked, 1)
}

func BenchmarkMonitorChange(b *testing.B) {
	m := NewMonitor(Defaults())
	objects := make([]recipes.Object, 50_000)
	for i := range objects {
		objects[i] = lock(recipes.KindMutex, fmt.Sprint(i), entry("1", ann, start.Add(time.Duration(i)*time.Second)))
		m.Object(etcd, objects[i], false, start)
	}
	i := 0
	for b.Loop() {
		m.Object(etcd, objects[i%len(objects)], false, start)
		m.Advance(start)
		i++
	}
}

func TestMonitorReportsMalformedFreeze(t *testing.T) {
	t.Parallel()
	c := newSimulation(Defaults())
	c.Freezes(etcd, "bad time", c.now)
	require.Equal(t, []string{"malformed-freeze  begins at 0s"}, c.runUntil(time.Hour))
	require.Equal(t, texts(EvaluateFreezes(Defaults(), etcd, "bad time", c.now)), texts(c.Problems()))
	c.Freezes(etcd, "", c.now)
	require.Equal(t, []string{"malformed-freeze  is over at 1h1m0s"}, c.runUntil(2*time.Hour))
	require.Empty(t, c.states)
}
