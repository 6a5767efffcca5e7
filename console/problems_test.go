package console

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

// TestProblemsAreReportedAndResolved advances the console's clock until a lock has been held for too long, and then
// resolves the problem.
func TestProblemsAreReportedAndResolved(t *testing.T) {
	t.Parallel()
	var clockOffset atomic.Int64
	notified := make(chan problems.Change, 100)
	s := newFakeStore("etcd")
	c, url := startConsole(t, &Options{
		Now: func() time.Time { return time.Now().Add(time.Duration(clockOffset.Load())) },
		OnProblem: func(changes []problems.Change) {
			for _, change := range changes {
				notified <- change
			}
		},
	}, s)
	list := func(query string) Problems { return getJSON[Problems](t, url+"/api/problems"+query, nil) }
	next := func(resolved bool) problems.Problem {
		t.Helper()
		for {
			select {
			case change := <-notified:
				if resolved == !change.Over.IsZero() {
					return change.Problem
				}
			case <-time.After(waitTimeout):
				t.Fatal("timed out waiting for OnProblem")
			}
		}
	}
	s.load(t, putEntry("jobs/a", "a1", 60, appOn("web-1")))
	awaitLive(t, c)
	require.Equal(t, []problems.Problem{}, list("").Problems)
	require.Equal(t, 0.0, scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	clockOffset.Add(int64(5 * time.Hour))
	s.emit(t, putEntry("other", "b1", 61, appOn("web-1"))) // any change triggers an evaluation
	found, other := next(false), next(false)               // both locks have been held for too long
	if found.Name != "jobs/a" {
		found, other = other, found
	}
	require.Equal(t, "lock-held jobs/a etcd mutex", fmt.Sprint(found.Rule, " ", found.Name, " ", found.Backend, " ", found.Kind))
	require.Equal(t, "other", other.Name)
	require.Equal(t, found, list("?prefix=jobs/").Problems[0])
	require.Len(t, list("").Problems, 2)
	require.Empty(t, list("?prefix=none").Problems)
	require.Equal(t, 2.0, scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	// Problems stay open while the backend is unreachable. When it returns, one lock is gone.
	s.emit(t, connectionLost("away"))
	eventually(t, "the backend should be marked as lost", func() bool { return list("").Backends[0].State == "lost" })
	clockOffset.Add(int64(time.Hour))
	s.emit(t, connectionLost("still away"))
	require.Equal(t, "backend-away", next(false).Rule)
	require.Len(t, list("").Problems, 3)
	s.load(t, putEntry("other", "b1", 61, appOn("web-1")))
	eventually(t, "two problems should be resolved", func() bool { return len(list("").Problems) == 1 })
	clockOffset.Add(int64(time.Hour))
	s.emit(t, putEntry("third", "c1", 62, appOn("web-1")))
	resolved := []string{next(true).Rule, next(true).Rule}
	require.ElementsMatch(t, []string{"lock-held", "backend-away"}, resolved)
}

func TestAcknowledgeUntilExpiryOrRemoval(t *testing.T) {
	t.Parallel()
	var clockOffset atomic.Int64
	notified := make(chan problems.Change, 100)
	s := newFakeStore("etcd")
	c, address := startConsole(t, &Options{
		AllowChanges: true, Now: func() time.Time { return time.Now().Add(time.Duration(clockOffset.Load())) },
		OnProblem: func(changes []problems.Change) {
			for _, change := range changes {
				notified <- change
			}
		},
	}, s)
	list := func() []problems.Problem { return getJSON[Problems](t, address+"/api/problems", nil).Problems }
	s.load(t, putEntry("deploy", "a1", 60, appOn("ci-1")))
	awaitLive(t, c)
	clockOffset.Add(int64(5 * time.Hour))
	s.emit(t, putEntry("other", "b1", 61, appOn("web-1")))
	eventually(t, "both locks should be reported", func() bool { return len(list()) == 2 })
	<-notified
	<-notified
	_, page := get(t, address)
	form := regexp.MustCompile(`/acknowledge\?id=([0-9a-f]+)"`).FindStringSubmatch(page)
	require.NotNil(t, form)
	_, page = get(t, address+"/acknowledge?id="+form[1])
	require.Contains(t, textOf(page), "Long hold deploy Held for")
	require.NotContains(t, page, "disabled")
	send := func(fields ...string) (int, string) {
		response, err := http.PostForm(address+"/acknowledge", setPairs(url.Values{"id": {form[1]}}, fields))
		require.NoError(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return response.StatusCode, textOf(string(body))
	}
	for _, bad := range [][]string{nil, {"reason", " "}, {"reason", "x", "for", "31d"}, {"reason", "x", "for", "soon"}, {"reason", "x", "for", "hours", "hours", "-1"}} {
		code, text := send(bad...)
		require.Equal(t, http.StatusBadRequest, code, bad)
		require.Contains(t, text, "Enter a ")
	}
	code, text := send("reason", "a <long> migration")
	require.Equal(t, http.StatusOK, code)
	require.Regexp(t, "warning: Long hold other Held .* 1 acknowledged warning: Long hold deploy Held .* a &lt;long&gt; migration \\); expires", text)
	ack := list()[0].Acknowledged
	require.Equal(t, "a <long> migration", ack.Reason)
	require.WithinDuration(t, c.model.Now().Add(defaultAck), ack.Until, time.Minute)
	require.Equal(t, ack, (<-notified).Problem.Acknowledged)
	require.Equal(t, 1.0, scrapeMetrics(t, address)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	// The problem needs attention again when the acknowledgement expires or is removed.
	clockOffset.Add(int64(5 * time.Hour))
	s.emit(t, putEntry("third", "c1", 62, appOn("web-1")))
	eventually(t, "the acknowledgement should expire", func() bool { return list()[0].Acknowledged == nil })
	for reopened := false; !reopened; {
		change := <-notified
		reopened = change.Problem.Name == "deploy" && change.Problem.Acknowledged == nil
	}
	send("reason", "again", "for", "hours", "hours", "100")
	require.NotNil(t, list()[0].Acknowledged)
	_, text = send("do", "back")
	require.NotContains(t, text, "1 acknowledged")
	require.Nil(t, list()[0].Acknowledged)
}

// TestReadOnlyConsoleRejectsAcknowledgement checks that a read-only console disables the form and rejects a submission.
func TestReadOnlyConsoleRejectsAcknowledgement(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c, address := startConsole(t, &Options{Rules: []problems.Rule{{ID: "held", When: problems.Held, LongerThan: time.Second, Severity: problems.Critical}}}, s)
	s.load(t, putEntry("deploy", "a1", 60, appOn("ci-1")))
	eventually(t, "the lock should be reported", func() bool { return len(c.alerts.Assess().Problems) == 1 })
	id := c.alerts.Assess().Problems[0].ID
	_, page := get(t, address+"/acknowledge?id="+id)
	require.Contains(t, page, "<fieldset disabled>")
	require.Contains(t, page, "This console is read-only")
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {id}, "reason": {"x"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusForbidden, response.StatusCode)
	notFound, page := get(t, address+"/acknowledge?id=1")
	require.Equal(t, http.StatusNotFound, notFound.code)
	require.Contains(t, page, "This problem has been resolved.")
}

// TestProblemsAreRestoredFromHistory checks that a console restores leaderless elections and acknowledgements from the
// history.
func TestProblemsAreRestoredFromHistory(t *testing.T) {
	t.Parallel()
	before := time.Now().Add(-2 * time.Hour)
	term := func(name string, how recipes.Ending) record.Hold {
		return record.Hold{Backend: "a", HoldRecord: recipes.HoldRecord{
			Kind: recipes.KindElection, Name: name, ID: name, Token: 7, Since: before, Granted: recipes.Moment{At: before}, Ended: recipes.Moment{At: before.Add(time.Hour)}, End: how,
		}}
	}
	history := &fakeHistory{}
	history.AllHolds = []record.Hold{term("boss", recipes.EndSession), term("resigned", recipes.EndReleased), term("known", recipes.EndSession)}
	history.AuditEntries = []record.Act{{Backend: "a", Act: recipes.Act{
		Do: recipes.ActAcknowledge, Kind: recipes.KindElection, Name: "known", Part: "no-leader", Reason: "moved", At: time.Now().Add(-time.Minute),
		After: time.Now().Add(time.Hour).Format(time.RFC3339),
	}}}
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s), Recorded: "a"}}, &Options{Record: history}))
	c.alerts.Interval, c.catchUpTimeout = time.Millisecond, time.Millisecond
	address := serve(t, c)
	s.load(t)
	eventually(t, "both elections should be reported", func() bool { return len(c.alerts.Assess().Problems) == 2 })
	_, page := get(t, address)
	require.Regexp(t, "critical: No leader boss for since .* No leader and no candidates 1 acknowledged critical: No leader known", textOf(page))
}

// TestRestoredHistoryIsEvaluatedAtOnce checks that a new console does not report an incomplete list for longer than it
// takes to read the history.
func TestRestoredHistoryIsEvaluatedAtOnce(t *testing.T) {
	t.Parallel()
	s := newFakeStore("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: newWatchClient(t, s)}}, nil))
	c.alerts.Interval = time.Hour
	serve(t, c)
	s.load(t)
	eventually(t, "the backend should be evaluated", func() bool { return !c.alerts.Result().Incomplete })
	ended := recipes.Moment{At: time.Now().Add(-time.Hour)}
	c.alerts.RestoreTerms("etcd", []recipes.HoldRecord{{
		Kind: recipes.KindElection, Name: "boss", Token: 7, Since: ended.At, Granted: ended, Ended: ended, End: recipes.EndSession,
	}})
	eventually(t, "the election should be reported", func() bool { return len(c.alerts.Assess().Problems) == 1 })
}

// TestBrowserProblems opens the console for the first time after an election's leader has crashed.
func TestBrowserProblems(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	browser := startBrowser(t)
	c, _, address := runOnEtcd(t, problems.Rule{ID: "no-leader", When: problems.Leaderless, LongerThan: time.Second, Severity: problems.Critical})
	first := startContender(t, address+"?ttl=2s", "billing/boss", leaderLabel)
	select {
	case <-first.held:
	case <-time.After(waitTimeout):
		t.Fatal("the process was not elected")
	}
	first.kill()

	page := browser.openTab()
	page.open(listen(t, c))
	page.waitFor("document.querySelector('#needs .is-critical')?.innerText.match(/No leader.billing.boss.*No leader and no candidates/s)")
	page.requireContrast("a problem")
	page.waitFor("!document.querySelector('#needs .act')") // the console is read-only
	page.open(page.eval("location.origin") + "/acknowledge?id=" + c.alerts.Assess().Problems[0].ID)
	page.waitFor("document.querySelector('[data-tomorrow]')?.checkVisibility() && document.querySelector('fieldset').disabled")
	page.requireContrast("a form")
	page.back()
	page.waitFor("document.querySelector('#needs .is-critical .need a')")
	page.click("#needs .is-critical .need a")
	page.waitFor("location.pathname === '/object' && document.querySelector('h1').innerText === 'billing/boss'")

	startContender(t, address, "billing/boss", leaderLabel)
	page.waitFor("document.querySelector('#object').innerText.includes('Led for')")
	page.click(".brand")
	page.waitFor("document.querySelector('#needs')?.innerText.trim() === 'No problems need attention.'")
}

// TestAcknowledgementsAreShared checks that all consoles of a backend see an acknowledgement, even one that starts
// later.
func TestAcknowledgementsAreShared(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	newConsole := func() (*Console, string) {
		backend := Backend{Name: "memory", Client: openMemory(t, server, recipes.Owner{}), Act: actOnMemory(server)}
		c := must(New([]Backend{backend}, new(singleRule(problems.Held))))
		c.alerts.Interval = time.Millisecond
		return c, serve(t, c)
	}
	must(must(openMemory(t, server, appOn("ci-1")).Mutex("deploy", nil)).Lock(t.Context()))

	a, address := newConsole()
	b, _ := newConsole()
	for _, c := range []*Console{a, b} {
		eventually(t, "the lock should be reported", func() bool { return len(c.alerts.Assess().Problems) == 1 })
	}
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {a.alerts.Assess().Problems[0].ID}, "reason": {"on purpose"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	later, _ := newConsole()
	for _, c := range []*Console{a, b, later} {
		eventually(t, "every console should see the acknowledgement", func() bool {
			found := c.alerts.Assess().Problems
			return len(found) == 1 && found[0].Acknowledged != nil && found[0].Acknowledged.Reason == "on purpose"
		})
	}
}

// TestAcknowledgeLinks checks that a page offers the link for exactly the problems that its reader may acknowledge.
func TestAcknowledgeLinks(t *testing.T) {
	t.Parallel()
	opts := singleRule(problems.Held)
	opts.AllowChanges, opts.Access = false, parsePolicy(`
rules:
  - {groups: sre, may: all}
  - {groups: [viewers, deployers], may: see}
  - {groups: auditors, may: see-values}
  - {groups: deployers, names: deploy, may: ask}`)
	d := newDeployment(t, etcdtest.Start(t), "links", opts)
	for _, name := range []string{"deploy", "other"} {
		must(must(d.client.Mutex(name, nil)).Lock(t.Context()))
	}
	countLinks := func(group string) int {
		var page string
		eventually(t, "both problems should be listed", func() bool {
			page = crawler{deployment: d, group: group}.get("/problems")
			return strings.Count(page, `class="need"`) == 2
		})
		return strings.Count(page, "/acknowledge?id=")
	}
	d.start()
	for group, want := range map[string]int{"sre": 2, "deployers": 1, "viewers": 0, "auditors": 0} {
		require.Equal(t, want, countLinks(group), group)
	}
	d.stop()
	d.opts.Access = nil
	d.start()
	require.Zero(t, countLinks(""), "a read-only console")
}
