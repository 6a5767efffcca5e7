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
	live(t, c)
	require.Equal(t, []problems.Problem{}, list("").Problems)
	require.Equal(t, 0.0, metrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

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
	require.Equal(t, 2.0, metrics(t, url)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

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

// judgedHub is a hub with a judge that looks when the test says so.
type judgedHub struct {
	*testHub
	*judge
}

func newJudged(t *testing.T) judgedHub {
	h := newTestHub(t)
	return judgedHub{h, newJudge(h.hub, Options{Rules: problems.Defaults()})}
}

// after is what the first page begins with when some time has passed.
func (j judgedHub) after(d time.Duration) string {
	j.now = j.now.Add(d)
	j.look(j.news(0, judged))
	return j.needs()
}

func (j judgedHub) needs() string {
	for _, p := range j.frame("") {
		if p.id == needsPart {
			return regexp.MustCompile(` (Acknowledge|Change) \S+`).ReplaceAllString(textOf(string(p.fragment().html)), "")
		}
	}
	return ""
}

func TestNeeds(t *testing.T) {
	t.Parallel()
	j := newJudged(t)
	require.Equal(t, "No problems found so far, but some checks are incomplete.", j.needs(), "nobody has looked")
	require.Equal(t, "No problems need attention.", j.after(0))
	for i := range enoughHolds {
		j.hold("deploy", true, fmt.Sprint("x", i))
		j.now = j.now.Add(14 * time.Second)
		j.hold("deploy", true)
	}
	j.hold("deploy", true, "1", "2", "3")
	j.hold("<other>", true, "4")
	const deploy = "warning: deploy held for since 1 Mar 12:01:10 UTC by prog-1 on web-1 , 2 waiting, the longest for since 1 Mar 11:00:00 UTC ; a typical hold lasts 14 s"
	require.Equal(t, deploy, j.after(0))
	const other = "warning: &lt;other&gt; held for since 1 Mar 12:01:10 UTC by prog-4 on web-1"
	require.Equal(t, other+" "+deploy, j.after(5*time.Hour))

	j.hold("deploy", true) // the page need not wait for the judge
	require.Equal(t, other, j.needs())
}

// TestNeedsOfOthers: people are shown the problems of what they may see, also those whose page is opened later.
func TestNeedsOfOthers(t *testing.T) {
	t.Parallel()
	j := newJudged(t)
	j.hold("billing/a", true, "1")
	j.hold("deploy", true, "1")
	j.after(5 * time.Hour)
	theirs := newTestHub(t)
	theirs.sees = func(backend, name string) bool { return backend == "etcd" && name == "billing/a" }
	j.join(theirs.hub)
	theirs.hold("billing/a", true, "1")
	needs := judgedHub{theirs, j.judge}.needs
	require.Contains(t, needs(), "billing/a held")
	require.NotContains(t, needs(), "deploy")
	j.hold("billing/a", true)
	require.Contains(t, j.after(time.Second), "deploy")
	require.Equal(t, "No problems need attention.", needs())
	j.leave(theirs.hub)
	require.Len(t, j.hubs, 1)
}

// TestNeedsAreToldOnce: a page is sent what needs somebody when that has changed, and all pages the same text.
func TestNeedsAreToldOnce(t *testing.T) {
	t.Parallel()
	j := newJudged(t)
	for i := range maxNeeds + 2 {
		j.hold(fmt.Sprint("lock-", i), true, "1")
	}
	j.after(0)
	panes := []*pane{newPane(j.testHub.hub, question{Count: 10}), newPane(j.testHub.hub, question{Count: 10})}
	told := func(p *pane) []byte {
		j.told = nil
		if d, _ := p.next(); d != nil {
			for _, part := range d.parts {
				if part.id == needsPart {
					return part.fragment().message()
				}
			}
		}
		return nil
	}
	for _, p := range panes {
		defer p.close()
		require.Contains(t, string(told(p)), "No problems need attention.")
	}
	j.hold("other", true, "1")
	require.Nil(t, told(panes[0]), "it is as it was")

	require.Contains(t, j.after(5*time.Hour), "and 3 more")
	one, two := told(panes[0]), told(panes[1])
	require.Same(t, &one[0], &two[0])
	j.hold("lock-6", true, "1", "2")
	require.Nil(t, told(panes[0]), "it is not among the first")
	j.hold("lock-1", true, "1", "2")
	require.Contains(t, string(told(panes[0])), "1 waiting")

	u := j.current(view{problems: true})
	require.Equal(t, maxNeeds+3, strings.Count(textOf(string(u.parts[len(u.parts)-1].fragment().html)), "warning:"))
	u, _ = j.since(view{problems: true}, u.revision)
	require.True(t, u.empty())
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
	live(t, c)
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
	require.WithinDuration(t, c.hub.now().Add(usualQuiet), known.Until, time.Minute)
	require.Equal(t, known, (<-told).Problem.Acknowledged)
	require.Equal(t, 1.0, metrics(t, address)[`lockctl_problems{backend="etcd",rule="lock-held",severity="warning"}`])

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
	eventually(t, "it is a problem", func() bool { return len(c.judge.found()) == 1 })
	id := c.judge.found()[0].ID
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

// TestAcknowledgementsEnd with what they are of.
func TestAcknowledgementsEnd(t *testing.T) {
	t.Parallel()
	j := newJudged(t)
	acknowledge := func() {
		j.heardActs("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindLock, Name: "deploy", Part: "lock-held", Reason: "why", By: app("a"),
			At: j.now, After: j.now.Add(100 * time.Hour).Format(time.RFC3339),
		}})
	}
	j.hold("deploy", true, "1")
	require.Contains(t, j.after(5*time.Hour), "warning: deploy")
	acknowledge()
	require.Contains(t, j.needs(), "No problems need attention. 1 acknowledged warning: deploy")
	require.Contains(t, j.after(time.Hour), "No problems need attention. 1 acknowledged")
	j.hold("deploy", true)
	require.Equal(t, "No problems need attention.", j.after(time.Second))
	j.hold("deploy", true, "2")
	j.after(2 * time.Minute)
	require.Regexp(t, "^warning: deploy", j.after(5*time.Hour), "another hold")

	// A console that is started again is told what was said before, of this hold and of the one before.
	for held, want := range map[time.Duration]string{5 * time.Hour: "No problems need attention. 1 acknowledged", 10 * time.Hour: "warning: deploy"} {
		again := newJudged(t)
		again.now = noon.Add(held)
		acknowledged := noon.Add(5 * time.Hour)
		again.hold("deploy", true, "1")
		again.heardActs("etcd", []recipes.Act{{
			Do: recipes.ActAcknowledge, Kind: recipes.KindMutex, Name: "deploy", Part: "lock-held", At: acknowledged, After: acknowledged.Add(100 * time.Hour).Format(time.RFC3339),
		}})
		require.Contains(t, again.after(5*time.Hour), want)
	}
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
	c.judge.pause, c.judge.patience = time.Millisecond, time.Millisecond
	address := serve(t, c)
	s.say(t, event(driver.Reset), event(driver.Synced))
	eventually(t, "both are missed", func() bool { return len(c.judge.found()) == 2 })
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
	page.open(page.eval("location.origin") + "/acknowledge?id=" + c.judge.found()[0].ID)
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
		c.judge.pause = time.Millisecond
		return c, serve(t, c)
	}
	mutex, err := openMemory(t, server, app("ci-1")).Mutex("deploy", nil)
	require.NoError(t, err)
	_, err = mutex.Lock(t.Context())
	require.NoError(t, err)

	a, address := console()
	b, _ := console()
	for _, c := range []*Console{a, b} {
		eventually(t, "it is a problem", func() bool { return len(c.judge.found()) == 1 })
	}
	response, err := http.PostForm(address+"/acknowledge", url.Values{"id": {a.judge.found()[0].ID}, "reason": {"on purpose"}})
	require.NoError(t, err)
	response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
	later, _ := console()
	for _, c := range []*Console{a, b, later} {
		eventually(t, "all know", func() bool {
			found := c.judge.found()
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

func TestAcknowledgementInHistory(t *testing.T) {
	t.Parallel()
	a := recipes.Act{Do: recipes.ActAcknowledge, Before: "causes 1", After: "2026-03-01T03:00:00Z", Reason: "known"}
	require.Equal(t, "until 2026-03-01T03:00:00Z; reason: known", newPastAct(a).Note)
}
