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
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

// TestProblems advances the console's clock until a lock has been held for too long, and then resolves the
// problem.
func TestProblems(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	told := make(chan problems.Change, 100)
	s := newScript("etcd")
	c, url := start(t, &Options{
		Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
		OnProblem: func(changes []problems.Change) {
			for _, change := range changes {
				told <- change
			}
		},
	}, s)
	list := func(query string) Problems { return getJSON[Problems](t, url+"/api/problems"+query, nil) }
	next := func(over bool) problems.Problem {
		t.Helper()
		for {
			select {
			case change := <-told:
				if over == !change.Over.IsZero() {
					return change.Problem
				}
			case <-time.After(patience):
				t.Fatal("timed out waiting for OnProblem")
			}
		}
	}
	s.sync(t, put("jobs/a", "a1", 60, app("web-1")))
	awaitLive(t, c)
	require.Equal(t, []problems.Problem{}, list("").Problems)
	require.Equal(t, 0.0, scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("other", "b1", 61, app("web-1"))) // any change triggers an evaluation
	found, other := next(false), next(false)       // both locks have been held for too long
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
	s.say(t, lost("away"))
	eventually(t, "the backend should be marked as lost", func() bool { return list("").Backends[0].State == "lost" })
	ahead.Add(int64(time.Hour))
	s.say(t, lost("still away"))
	require.Equal(t, "backend-away", next(false).Rule)
	require.Len(t, list("").Problems, 3)
	s.sync(t, put("other", "b1", 61, app("web-1")))
	eventually(t, "two problems should be resolved", func() bool { return len(list("").Problems) == 1 })
	ahead.Add(int64(time.Hour))
	s.say(t, put("third", "c1", 62, app("web-1")))
	over := []string{next(true).Rule, next(true).Rule}
	require.ElementsMatch(t, []string{"lock-held", "backend-away"}, over)
}

func TestAcknowledge(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	told := make(chan problems.Change, 100)
	s := newScript("etcd")
	c, address := start(t, &Options{
		AllowChanges: true, Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
		OnProblem: func(changes []problems.Change) {
			for _, change := range changes {
				told <- change
			}
		},
	}, s)
	list := func() []problems.Problem { return getJSON[Problems](t, address+"/api/problems", nil).Problems }
	s.sync(t, put("deploy", "a1", 60, app("ci-1")))
	awaitLive(t, c)
	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("other", "b1", 61, app("web-1")))
	eventually(t, "both locks should be reported", func() bool { return len(list()) == 2 })
	<-told
	<-told
	_, page := get(t, address)
	form := regexp.MustCompile(`/acknowledge\?id=([0-9a-f]+)"`).FindStringSubmatch(page)
	require.NotNil(t, form)
	_, page = get(t, address+"/acknowledge?id="+form[1])
	require.Contains(t, textOf(page), "deploy held for")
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
	require.Regexp(t, "warning: other held .* 1 acknowledged warning: deploy held .* a &lt;long&gt; migration \\); expires", text)
	known := list()[0].Acknowledged
	require.Equal(t, "a <long> migration", known.Reason)
	require.WithinDuration(t, c.model.Now().Add(defaultAck), known.Until, time.Minute)
	require.Equal(t, known, (<-told).Problem.Acknowledged)
	require.Equal(t, 1.0, scrapeMetrics(t, address)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	// The problem needs attention again when the acknowledgement expires or is removed.
	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("third", "c1", 62, app("web-1")))
	eventually(t, "the acknowledgement should expire", func() bool { return list()[0].Acknowledged == nil })
	for back := false; !back; {
		change := <-told
		back = change.Problem.Name == "deploy" && change.Problem.Acknowledged == nil
	}
	send("reason", "again", "for", "hours", "hours", "100")
	require.NotNil(t, list()[0].Acknowledged)
	_, text = send("do", "back")
	require.NotContains(t, text, "1 acknowledged")
	require.Nil(t, list()[0].Acknowledged)
}

// TestAcknowledgeRefused checks that a read-only console disables the form and rejects a submission.
func TestAcknowledgeRefused(t *testing.T) {
	t.Parallel()
	s := newScript("etcd")
	c, address := start(t, &Options{Rules: []problems.Rule{{ID: "held", When: problems.Held, LongerThan: time.Second, Severity: problems.Critical}}}, s)
	s.sync(t, put("deploy", "a1", 60, app("ci-1")))
	eventually(t, "the lock should be reported", func() bool { return len(c.alerts.Assess().Problems) == 1 })
	id := c.alerts.Assess().Problems[0].ID
	_, page := get(t, address+"/acknowledge?id="+id)
	require.Contains(t, page, "<fieldset disabled>")
	require.Contains(t, page, "This console is read-only")
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {id}, "reason": {"x"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusForbidden, response.StatusCode)
	over, page := get(t, address+"/acknowledge?id=1")
	require.Equal(t, http.StatusNotFound, over.code)
	require.Contains(t, page, "This problem has been resolved.")
}

// TestRecall checks that a console restores leaderless elections and acknowledgements from the history.
func TestRecall(t *testing.T) {
	t.Parallel()
	before := time.Now().Add(-2 * time.Hour)
	term := func(name string, how recipes.Ending) record.Hold {
		return record.Hold{Backend: "a", HoldRecord: recipes.HoldRecord{
			Kind: recipes.KindElection, Name: name, ID: name, Token: 7, Since: before, Granted: recipes.Moment{At: before}, Ended: recipes.Moment{At: before.Add(time.Hour)}, End: how,
		}}
	}
	shelf := &shelf{}
	shelf.AllHolds = []record.Hold{term("boss", recipes.EndSession), term("resigned", recipes.EndReleased), term("known", recipes.EndSession)}
	shelf.AllActs = []record.Act{{Backend: "a", Act: recipes.Act{
		Do: recipes.ActAcknowledge, Kind: recipes.KindElection, Name: "known", Part: "no-leader", Reason: "moved", At: time.Now().Add(-time.Minute),
		After: time.Now().Add(time.Hour).Format(time.RFC3339),
	}}}
	s := newScript("etcd")
	c := must(New([]Backend{{Name: "etcd", Client: client(t, s), Recorded: "a"}}, &Options{Record: shelf}))
	c.alerts.Interval, c.catchUpTimeout = time.Millisecond, time.Millisecond
	address := serve(t, c)
	s.sync(t)
	eventually(t, "both elections should be reported", func() bool { return len(c.alerts.Assess().Problems) == 2 })
	_, page := get(t, address)
	require.Regexp(t, "critical: boss no leader and no candidates \\(ongoing for since .* 1 acknowledged critical: known", textOf(page))
}

// TestBrowserProblems opens the console for the first time after an election's leader has crashed.
func TestBrowserProblems(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, _, address := onEtcd(t, problems.Rule{ID: "no-leader", When: problems.Leaderless, LongerThan: time.Second, Severity: problems.Critical})
	first := contend(t, address+"?ttl=2s", "billing/boss", leads)
	select {
	case <-first.held:
	case <-time.After(patience):
		t.Fatal("the process was not elected")
	}
	first.kill()

	page := browser.openTab()
	page.open(listen(t, c))
	page.until("document.querySelector('#needs .is-critical')?.innerText.includes('billing/boss no leader and no candidates')")
	page.isReadable("a problem")
	page.until("!document.querySelector('#needs .act')") // the console is read-only
	page.open(page.eval("location.origin") + "/acknowledge?id=" + c.alerts.Assess().Problems[0].ID)
	page.until("document.querySelector('[data-tomorrow]')?.checkVisibility() && document.querySelector('fieldset').disabled")
	page.isReadable("a form")
	page.back()
	page.until("document.querySelector('#needs .is-critical .need a')")
	page.click("#needs .is-critical .need a")
	page.until("location.pathname === '/object' && document.querySelector('h1').innerText === 'billing/boss'")

	contend(t, address, "billing/boss", leads)
	page.until("document.querySelector('#object').innerText.includes('Led for')")
	page.click("#up")
	page.until("document.querySelector('#needs')?.innerText.trim() === 'No problems need attention.'")
}

// TestAcknowledgementsAreShared checks that all consoles of a backend see an acknowledgement, even one that
// starts later.
func TestAcknowledgementsAreShared(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	console := func() (*Console, string) {
		backend := Backend{Name: "memory", Client: openMemory(t, server, recipes.Owner{}), Act: actOnMemory(server)}
		c := must(New([]Backend{backend}, new(only(problems.Held))))
		c.alerts.Interval = time.Millisecond
		return c, serve(t, c)
	}
	must(must(openMemory(t, server, app("ci-1")).Mutex("deploy", nil)).Lock(t.Context()))

	a, address := console()
	b, _ := console()
	for _, c := range []*Console{a, b} {
		eventually(t, "the lock should be reported", func() bool { return len(c.alerts.Assess().Problems) == 1 })
	}
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {a.alerts.Assess().Problems[0].ID}, "reason": {"on purpose"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	later, _ := console()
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
	opts := only(problems.Held)
	opts.AllowChanges, opts.Access = false, policyOf(`
rules:
  - {groups: sre, may: all}
  - {groups: [viewers, deployers], may: see}
  - {groups: auditors, may: see-values}
  - {groups: deployers, names: deploy, may: ask}`)
	d := deploy(t, etcdtest.Start(t), "links", opts)
	for _, name := range []string{"deploy", "other"} {
		must(must(d.client.Mutex(name, nil)).Lock(t.Context()))
	}
	links := func(group string) int {
		var page string
		eventually(t, "both problems should be listed", func() bool {
			page = crawler{deployment: d, group: group}.get("/problems")
			return strings.Count(page, `class="need"`) == 2
		})
		return strings.Count(page, "/acknowledge?id=")
	}
	d.start()
	for group, want := range map[string]int{"sre": 2, "deployers": 1, "viewers": 0, "auditors": 0} {
		require.Equal(t, want, links(group), group)
	}
	d.stop()
	d.opts.Access = nil
	d.start()
	require.Zero(t, links(""), "a read-only console")
}
