package console

import (
	"context"
	"encoding/json"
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
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
)

// TestProblems follows a lock that is held for too long, on a console whose clock the test moves.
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
	list := func(query string) Problems {
		var answer Problems
		_, text := get(t, url+"/api/problems"+query)
		require.NoError(t, json.Unmarshal([]byte(text), &answer), text)
		return answer
	}
	next := func(over bool) problems.Problem {
		t.Helper()
		for {
			select {
			case change := <-told:
				if over == !change.Over.IsZero() {
					return change.Problem
				}
			case <-time.After(patience):
				t.Fatal("nothing was told")
			}
		}
	}
	s.say(t, event(driver.Reset), put("jobs/a", "a1", 60, app("web-1")), event(driver.Synced))
	awaitLive(t, c)
	require.Equal(t, []problems.Problem{}, list("").Problems)
	require.Equal(t, 0.0, scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("other", "b1", 61, app("web-1"))) // any change has it look at the clock
	found, other := next(false), next(false)       // both locks are old by now
	if found.Name != "jobs/a" {
		found, other = other, found
	}
	require.Equal(t, "lock-held jobs/a etcd mutex", fmt.Sprint(found.Rule, " ", found.Name, " ", found.Backend, " ", found.Kind))
	require.Equal(t, "other", other.Name)
	require.Equal(t, found, list("?prefix=jobs/").Problems[0])
	require.Len(t, list("").Problems, 2)
	require.Empty(t, list("?prefix=none").Problems)
	require.Equal(t, 2.0, scrapeMetrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

	// While the backend is away nobody knows whether it is over. When it is back, the lock is gone.
	s.say(t, lost("away"))
	eventually(t, "the backend is lost", func() bool { return list("").Backends[0].State == "lost" })
	ahead.Add(int64(time.Hour))
	s.say(t, lost("still away"))
	require.Equal(t, "backend-away", next(false).Rule)
	require.Len(t, list("").Problems, 3)
	s.say(t, event(driver.Reset), put("other", "b1", 61, app("web-1")), event(driver.Synced))
	eventually(t, "two are over", func() bool { return len(list("").Problems) == 1 })
	ahead.Add(int64(time.Hour))
	s.say(t, put("third", "c1", 62, app("web-1")))
	over := []string{next(true).Rule, next(true).Rule}
	require.ElementsMatch(t, []string{"lock-held", "backend-away"}, over)
}

// TestAcknowledge has a person say that a lock is held for long on purpose.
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
	list := func() []problems.Problem {
		var answer Problems
		_, text := get(t, address+"/api/problems")
		require.NoError(t, json.Unmarshal([]byte(text), &answer), text)
		return answer.Problems
	}
	s.say(t, event(driver.Reset), put("deploy", "a1", 60, app("ci-1")), event(driver.Synced))
	awaitLive(t, c)
	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("other", "b1", 61, app("web-1")))
	eventually(t, "both are problems", func() bool { return len(list()) == 2 })
	<-told
	<-told
	_, page := get(t, address)
	form := regexp.MustCompile(`/acknowledge\?id=([0-9a-f]+)"`).FindStringSubmatch(page)
	require.NotNil(t, form)
	_, page = get(t, address+"/acknowledge?id="+form[1])
	require.Contains(t, textOf(page), "deploy held for")
	require.NotContains(t, page, "disabled")
	send := func(fields ...string) (int, string) {
		values := url.Values{"id": {form[1]}}
		for i := 0; i < len(fields); i += 2 {
			values.Set(fields[i], fields[i+1])
		}
		response, err := http.PostForm(address+"/acknowledge", values)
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

	// It comes back when the time is over, and when somebody takes it back.
	ahead.Add(int64(5 * time.Hour))
	s.say(t, put("third", "c1", 62, app("web-1")))
	eventually(t, "it is back", func() bool { return list()[0].Acknowledged == nil })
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

// TestAcknowledgeRefused: a console that only shows says so in place of the form, and when it is sent all the same.
func TestAcknowledgeRefused(t *testing.T) {
	t.Parallel()
	s := newScript("etcd")
	c, address := start(t, &Options{Rules: []problems.Rule{{ID: "held", When: problems.Held, LongerThan: time.Second, Severity: problems.Critical}}}, s)
	s.say(t, event(driver.Reset), put("deploy", "a1", 60, app("ci-1")), event(driver.Synced))
	eventually(t, "it is a problem", func() bool { return len(c.alerts.Assess().Problems) == 1 })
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

// TestRecall has a console that was started again: the record knows what it has seen before.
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
	c, err := New([]Backend{{Name: "etcd", Client: client(t, s), Recorded: "a"}}, &Options{Record: shelf})
	require.NoError(t, err)
	c.alerts.Interval, c.catchUpTimeout = time.Millisecond, time.Millisecond
	address := serve(t, c)
	s.say(t, event(driver.Reset), event(driver.Synced))
	eventually(t, "both are missed", func() bool { return len(c.alerts.Assess().Problems) == 2 })
	_, page := get(t, address)
	require.Regexp(t, "critical: boss no leader and no candidates \\(ongoing for since .* 1 acknowledged critical: known", textOf(page))
}

// TestBrowserProblems comes to a page for the first time when the leader of an election has died.
func TestBrowserProblems(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	c, _, address := onEtcd(t, problems.Rule{ID: "no-leader", When: problems.Leaderless, LongerThan: time.Second, Severity: problems.Critical})
	first := contend(t, address+"?ttl=2s", "billing/boss", leads)
	select {
	case <-first.held:
	case <-time.After(patience):
		t.Fatal("nobody leads")
	}
	first.kill()

	page := openTab(browser, t)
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

// TestAcknowledgementsAreShared by the consoles of a service, also by one that is started later.
func TestAcknowledgementsAreShared(t *testing.T) {
	t.Parallel()
	server := memory.NewServer()
	console := func() (*Console, string) {
		c, err := New([]Backend{{Name: "memory", Client: openMemory(t, server, recipes.Owner{}), Act: func(_ context.Context, by recipes.Owner) (*operate.Client, error) {
			client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: by}})
			return operate.New(client), err
		}}}, &Options{AllowChanges: true, Rules: []problems.Rule{{ID: "held", When: problems.Held, LongerThan: time.Millisecond, Severity: problems.Warning}}})
		require.NoError(t, err)
		c.alerts.Interval = time.Millisecond
		return c, serve(t, c)
	}
	mutex, err := openMemory(t, server, app("ci-1")).Mutex("deploy", nil)
	require.NoError(t, err)
	_, err = mutex.Lock(t.Context())
	require.NoError(t, err)

	a, address := console()
	b, _ := console()
	for _, c := range []*Console{a, b} {
		eventually(t, "it is a problem", func() bool { return len(c.alerts.Assess().Problems) == 1 })
	}
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {a.alerts.Assess().Problems[0].ID}, "reason": {"on purpose"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	later, _ := console()
	for _, c := range []*Console{a, b, later} {
		eventually(t, "all know", func() bool {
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
