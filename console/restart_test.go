package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

func singleRule(when problems.Condition) Options {
	return Options{AllowChanges: true, Rules: []problems.Rule{{ID: "rule", When: when, LongerThan: time.Millisecond, Severity: problems.Warning}}}
}

// waitForProblem waits until there is one problem.
func (d *deployment) waitForProblem() (p problems.Problem) {
	d.t.Helper()
	eventually(d.t, "the problem should be reported", func() bool {
		all := d.problems()
		if len(all) == 1 {
			p = all[0]
		}
		return len(all) == 1
	})
	return p
}

func (d *deployment) acknowledge() {
	d.t.Helper()
	response, page := d.postForm("/acknowledge", url.Values{"id": {d.waitForProblem().ID}, "reason": {"known"}, "for": {"24h"}})
	require.Equal(d.t, http.StatusSeeOther, response.code, page)
	require.NotNil(d.t, d.waitForProblem().Acknowledged)
}

// restart starts the console again, and waits until it has read the audit log.
func (d *deployment) restart(adjust ...func(*Console)) {
	d.stop()
	d.start(adjust...)
	eventually(d.t, "the audit log should be read", func() bool { return d.c.model.Stats().AuditedObjects > 0 })
}

// waitForHistory waits until the history has a hold that meets the condition.
func (d *deployment) waitForHistory(condition func(record.Hold) bool) {
	d.t.Helper()
	eventually(d.t, "the hold should be in the history", func() bool {
		for h, err := range d.opts.Record.Holds(d.t.Context(), record.Query{}) {
			if err == nil && condition(h) {
				return true
			}
		}
		return false
	})
}

// failNextItem makes the next item of the queue "mails" a dead letter.
func (d *deployment) failNextItem() {
	item := must(d.mails().Take(d.t.Context()))
	require.NoError(d.t, item.Fail(d.t.Context(), 0, recipes.Failure{Error: "bounced"}))
}

func (d *deployment) mails() *recipes.Queue[string] {
	return must(recipes.NewQueue[string](d.client, "mails", &recipes.QueueOptions{MaxAttempts: 1}))
}

func (d *deployment) put(id string) {
	must(d.mails().Put(d.t.Context(), "", &recipes.PutOptions{ID: id}))
}

// waitForEntries waits until the lock "deploy" has the given number of entries.
func (d *deployment) waitForEntries(entries int) {
	eventually(d.t, "the lock should have its entries", func() bool {
		return len(must(d.client.Inspect(d.t.Context(), "deploy")).Entries) == entries
	})
}

// contend holds the lock "deploy" or waits for it, until the returned function is called.
func (d *deployment) contend() (stop func()) {
	mutex := must(d.client.Mutex("deploy", nil))
	return d.background(func(ctx context.Context) error {
		return mutex.Do(ctx, func(ctx context.Context, _ *recipes.Hold) error { <-ctx.Done(); return nil })
	})
}

// loseLock acquires the lock "deploy", calls whileHeld, and ends the holder's session. It returns the fencing token.
func (d *deployment) loseLock(whileHeld func(token uint64)) uint64 {
	client := d.dial(appOn("web-2"))
	token := must(must(client.Mutex("deploy", nil)).Lock(d.t.Context())).Token()
	whileHeld(token)
	require.NoError(d.t, client.Close())
	return token
}

// runJob runs a job until one run has finished with the given result.
func (d *deployment) runJob(result error) {
	j := must(job.New(d.client, "nightly", &job.Options{Every: time.Second, MaxAttempts: 1}))
	var ran atomic.Bool
	since := time.Now()
	stop := d.background(func(ctx context.Context) error {
		return j.Run(ctx, func(context.Context, *job.Run) error { ran.Store(true); return result })
	})
	eventually(d.t, "the job should run", func() bool {
		s := must(j.State(d.t.Context()))
		return ran.Load() && s.Current == nil && s.Last != nil && s.Last.Started.After(since)
	})
	stop()
}

// problemScenarios has a function for each condition that raises a problem. prolong continues that problem, and replace
// replaces it with a new one. Where possible, the cause of the new problem already exists at the time of the
// acknowledgement.
var problemScenarios = map[problems.Condition]func(d *deployment) (prolong, replace func()){
	problems.DeadLetters: func(d *deployment) (func(), func()) {
		d.put("first")
		d.put("second")
		d.put("third")
		d.failNextItem()
		return func() { d.failNextItem() }, func() {
			require.NoError(d.t, d.mails().Remove(d.t.Context(), "first"))
			require.NoError(d.t, d.mails().Remove(d.t.Context(), "second"))
			d.failNextItem()
		}
	},
	problems.Held: func(d *deployment) (func(), func()) {
		release := d.contend()
		d.waitForEntries(1)
		d.contend()
		d.waitForEntries(2)
		return func() {}, release
	},
	problems.Waiting: func(d *deployment) (func(), func()) {
		d.contend()
		d.waitForEntries(1)
		giveUp := d.contend()
		return func() {}, func() { giveUp(); d.waitForEntries(1); d.contend(); d.waitForEntries(2) }
	},
	problems.ItemWaiting: func(d *deployment) (func(), func()) {
		d.put("first")
		return func() { d.put("second") }, func() { require.NoError(d.t, d.mails().Remove(d.t.Context(), "first")) }
	},
	problems.JobFailed: func(d *deployment) (func(), func()) {
		fail := func() { d.runJob(errors.New("failed")) }
		fail()
		return fail, func() { d.runJob(nil); fail() }
	},
	problems.JobLate: func(d *deployment) (func(), func()) {
		d.runJob(nil)
		return func() {}, func() { d.runJob(nil) }
	},
}

// TestAcknowledgementAcrossRestarts checks that an acknowledgement survives a restart while its problem continues, and
// does not apply to a problem that began while no console was running.
func TestAcknowledgementAcrossRestarts(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	for when, raise := range problemScenarios {
		t.Run(string(when), func(t *testing.T) {
			t.Parallel()
			d := newDeployment(t, server, string(when), singleRule(when))
			prolong, replace := raise(d)
			d.start()
			d.acknowledge()

			d.stop()
			prolong()
			d.restart()
			require.NotNil(t, d.waitForProblem().Acknowledged, "the problem continues")

			d.stop()
			replace()
			d.restart()
			require.Nil(t, d.waitForProblem().Acknowledged, "the problem is a new one")
			d.acknowledge()
		})
	}
}

// TestAcknowledgementEndsWithItsProblem fails the same item again after the console has seen the problem resolved.
func TestAcknowledgementEndsWithItsProblem(t *testing.T) {
	t.Parallel()
	var resolved atomic.Bool
	opts := singleRule(problems.DeadLetters)
	opts.OnProblem = func(changes []problems.Change) {
		if slices.ContainsFunc(changes, func(c problems.Change) bool { return !c.Over.IsZero() }) {
			resolved.Store(true)
		}
	}
	d := newDeployment(t, etcdtest.Start(t), "ends", opts)
	d.put("first")
	d.failNextItem()
	d.start()
	d.acknowledge()
	require.NoError(t, d.mails().Revive(t.Context(), "first"))
	eventually(t, "the problem should be gone", func() bool { return len(d.problems()) == 0 })
	d.clockOffset.Add(int64(2 * time.Minute))
	d.c.alerts.Wake()
	eventually(t, "the problem should be resolved", resolved.Load)
	d.failNextItem()
	require.Nil(t, d.waitForProblem().Acknowledged)
	eventually(t, "the resolution should be in the audit log", func() bool { return must(d.client.Acts(t.Context()))[0].Do == recipes.ActUnacknowledge })

	d.restart()
	require.Nil(t, d.waitForProblem().Acknowledged)
	d.acknowledge()
	d.restart()
	require.NotNil(t, d.waitForProblem().Acknowledged)
}

// TestAcknowledgementOfEarlierVersion reads an acknowledgement that lists no causes.
func TestAcknowledgementOfEarlierVersion(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, etcdtest.Start(t), "earlier", singleRule(problems.DeadLetters))
	d.put("first")
	d.failNextItem()
	require.NoError(t, d.client.NoteAct(t.Context(), recipes.Act{
		Do: recipes.ActAcknowledge, Kind: recipes.KindQueue, Name: "mails", Part: "rule", After: time.Now().Add(time.Hour).Format(time.RFC3339),
	}))
	d.start()
	d.restart()
	require.NotNil(t, d.waitForProblem().Acknowledged)
	d.stop()
	require.NoError(t, d.mails().Remove(t.Context(), "first"))
	d.put("second")
	d.failNextItem()
	d.restart()
	require.Nil(t, d.waitForProblem().Acknowledged)
}

// TestAcknowledgedElectionAcrossRestarts elects and loses a leader while no console is running.
func TestAcknowledgedElectionAcrossRestarts(t *testing.T) {
	t.Parallel()
	opts := singleRule(problems.Leaderless)
	opts.Rules[0].Names = []string{"boss"}
	d := newDeployment(t, etcdtest.Start(t), "election", opts)
	lead := func(whileHeld func()) {
		client := d.dial(appOn("ctl-1"))
		must(must(election.New(client, "boss", nil)).Campaign(t.Context(), ""))
		whileHeld()
		require.NoError(t, client.Close())
	}
	d.start()
	lead(func() { d.waitForHistory(func(record.Hold) bool { return true }) })
	d.waitForHistory(func(h record.Hold) bool { return !h.Ended.IsZero() })
	d.acknowledge()
	acknowledged := time.Now()
	skipCatchUp := func(c *Console) { c.catchUpTimeout = time.Millisecond }
	d.restart(skipCatchUp)
	require.NotNil(t, d.waitForProblem().Acknowledged)

	d.stop()
	lead(func() {})
	d.restart()
	d.waitForHistory(func(h record.Hold) bool { return h.Since.After(acknowledged) })
	d.restart(skipCatchUp)
	eventually(t, "the acknowledgement should end", func() bool { return d.waitForProblem().Acknowledged == nil })
}

// TestLockLostAcrossRestarts checks that a loss is reported whether or not a console was running at the time, and that
// a release is not.
func TestLockLostAcrossRestarts(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, etcdtest.Start(t), "lost", singleRule(problems.Lost))
	d.start()
	released := must(must(d.client.Mutex("released", nil)).Lock(t.Context()))
	first := d.loseLock(func(token uint64) {
		d.waitForHistory(func(h record.Hold) bool { return h.Token == token })
		d.stop()
		require.NoError(t, released.Unlock(t.Context()))
	})
	d.start()
	require.Equal(t, "deploy", d.waitForProblem().Name)
	require.Regexp(t, `session ended between \S+ and \S+$`, d.waitForProblem().Text, "no console observed the exact time")
	d.waitForHistory(func(h record.Hold) bool { return h.Token == first && h.End == recipes.EndSession })
	d.acknowledge()

	d.restart()
	require.NotNil(t, d.waitForProblem().Acknowledged, "the loss is still reported, and still acknowledged")

	d.stop()
	d.loseLock(func(uint64) {})
	d.restart()
	eventually(t, "a second loss is a new problem", func() bool { return d.waitForProblem().Acknowledged == nil })
}

// TestRestoreRetriesAfterHistoryError starts a console while its history database is unreachable.
func TestRestoreRetriesAfterHistoryError(t *testing.T) {
	t.Parallel()
	now, history := time.Now(), &fakeHistory{}
	for i, ago := range []time.Duration{time.Minute, problems.LostFor + time.Minute} {
		history.AllHolds = append(history.AllHolds, record.Hold{Backend: "etcd", HoldRecord: recipes.HoldRecord{
			Kind: recipes.KindMutex, Name: fmt.Sprint("lock-", i), ID: "1", End: recipes.EndSession,
			Since: now.Add(-time.Hour), Granted: recipes.Moment{At: now.Add(-time.Hour)}, Ended: recipes.Moment{At: now.Add(-ago)},
		}})
	}
	history.readErr.Store(new(errors.New("connection refused")))
	s := newFakeStore("etcd")
	c, _ := startConsole(t, &Options{Record: history, Warn: func(string) { history.readErr.Store(nil) }}, s)
	s.load(t)
	eventually(t, "the recent loss should be reported", func() bool { return len(c.alerts.Assess().Problems) > 0 })
	require.Len(t, c.alerts.Assess().Problems, 1)
	require.Equal(t, "lock-0", c.alerts.Assess().Problems[0].Name)
}

// assessment returns the problems that the console reports, and whether it claims that the list is complete.
func (d *deployment) assessment(prefix string) (found int, complete bool) {
	response := getJSON[Problems](d.t, d.url+"/api/problems?prefix="+prefix, nil)
	return len(response.Problems), len(response.Unknown) == 0
}

// TestNoFalseRecoveryAfterRestart checks that a restarted console never reports a leaderless election as healthy, and
// never reports an election that was ended on purpose while no console was running.
func TestNoFalseRecoveryAfterRestart(t *testing.T) {
	t.Parallel()
	d := newDeployment(t, etcdtest.Start(t), "recovery", singleRule(problems.Leaderless))
	d.start()
	client := d.dial(appOn("ctl-1"))
	must(must(election.New(client, "boss", nil)).Campaign(t.Context(), ""))
	d.waitForHistory(func(record.Hold) bool { return true })
	require.NoError(t, client.Close())
	d.waitForHistory(func(h record.Hold) bool { return !h.Ended.IsZero() })
	d.waitForProblem()
	first := func() (found int) {
		d.start(func(c *Console) { c.catchUpTimeout = time.Hour }) // catching up must not depend on a timer
		eventually(t, "the list should become complete", func() (complete bool) {
			found, complete = d.assessment("")
			return complete
		})
		return found
	}
	d.stop()
	require.Equal(t, 1, first())

	d.stop()
	require.NoError(t, must(must(election.New(d.client, "boss", nil)).Campaign(t.Context(), "")).Resign(t.Context()))
	d.opts.OnProblem = func(changes []problems.Change) { t.Errorf("false alert: %v", changes) }
	require.Zero(t, first())
}

// TestMissingElectionMakesProblemsIncomplete starts a console that cannot know how long a required election has been
// missing.
func TestMissingElectionMakesProblemsIncomplete(t *testing.T) {
	t.Parallel()
	opts := singleRule(problems.Leaderless)
	opts.Rules[0].Names, opts.Rules[0].LongerThan = []string{"boss"}, time.Hour
	d := newDeployment(t, etcdtest.Start(t), "missing", opts)
	d.start(func(c *Console) { c.catchUpTimeout = time.Millisecond })
	eventually(t, "other names should be known", func() bool { _, complete := d.assessment("other"); return complete })
	const series = `lockctl_problems{backend="prod",rule="rule",severity="warning"}`
	found, complete := d.assessment("")
	require.Zero(t, found)
	require.False(t, complete)
	require.NotContains(t, scrapeMetrics(t, d.url), series)

	must(must(election.New(d.client, "boss", nil)).Campaign(t.Context(), ""))
	eventually(t, "a leader should make the list complete", func() bool { _, complete := d.assessment(""); return complete })
	require.Contains(t, scrapeMetrics(t, d.url), series)
}
