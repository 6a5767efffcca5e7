package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// offered returns the names of the enabled buttons on an object's page, apart from those for freezes.
func (s fixture) offered(kind recipes.Kind, name string) (names []string) {
	_, page := get(s.t, s.url+"/object?backend=mem&kind="+string(kind)+"&name="+name)
	for _, m := range regexp.MustCompile(`data-key="([a-z]+)">[^<]*…<`).FindAllStringSubmatch(page, -1) {
		names = append(names, m[1])
	}
	return names
}

func TestActionsAreOfferedOnlyWhereTheyMakeSense(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newFixture(t, &Options{AllowChanges: true})
	offers := func(kind recipes.Kind, name, want string) {
		t.Helper()
		eventually(t, fmt.Sprintf("the %s %s should offer %q", kind, name, want), func() bool { return strings.Join(s.offered(kind, name), " ") == want })
	}
	operator := operate.New(s.client)

	offers(recipes.KindMutex, "deploy", "freeze")
	must(must(s.client.Mutex("deploy", nil)).Lock(ctx))
	offers(recipes.KindMutex, "deploy", "ask break freeze")
	must(s.client.AcquireDetached(ctx, "detached", time.Hour, nil))
	offers(recipes.KindMutex, "detached", "break freeze")
	require.Contains(t, s.readText("/act?do=ask&backend=mem&name=detached", nil), "The hold is detached, so no process would receive")

	offers(recipes.KindQueue, "mails", "pause")
	s.addDeadLetters(1)
	offers(recipes.KindQueue, "mails", "requeue delete pause remove")
	s.submit(s.loadForm("requeue", recipes.KindQueue, "mails"))
	s.submit(s.loadForm("pause", recipes.KindQueue, "mails"))
	offers(recipes.KindQueue, "mails", "delete resume remove")
	response, body := s.postForm("/api/act", s.loadForm("pause", recipes.KindQueue, "mails", "for", "1h"))
	require.Equal(t, http.StatusOK, response.code, "the API still replaces a pause: %s", body)

	offers(recipes.KindBarrier, "gate", "set")
	require.NoError(t, operator.SetBarrier(ctx, "gate", true, ""))
	offers(recipes.KindBarrier, "gate", "lift")
	require.NoError(t, operator.SetPermits(ctx, "pool", 2, ""))
	offers(recipes.KindSemaphore, "pool", "permits freeze remove")
}

func TestLockPageShowsIDAndBuild(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	must(s.client.AcquireDetached(t.Context(), "deploy", time.Hour, &recipes.DetachedOptions{ID: "<b>run-7", Build: 42}))
	eventually(t, "the ID and the build to be shown", func() bool {
		_, page := get(t, s.url+"/object?backend=mem&kind=mutex&name=deploy")
		return strings.Contains(page, ">ID &lt;b&gt;run-7<") && strings.Contains(page, ">build 42<")
	})
}

func TestEquivalentCommandFollowsTheForm(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	for fields, want := range map[string]string{
		"do=ask&kind=mutex&for=2h&reason=it's+$HOME":          `ask x --reason 'it'\''s $HOME' --timeout 2h`,
		"do=break&kind=mutex&entry=e1+7&reason=r":             "break x --reason r --entry e1",
		"do=permits&kind=semaphore&permits=9&reason=r":        "semaphore x 9 --reason r",
		"do=limit&kind=limiter&rate=5/s&burst=&reason=r":      "limit set x --reason r --rate 5/s",
		"do=limit&kind=limiter&rate=5/s&burst=8&reason=r":     "limit set x --reason r --rate 5/s --burst 8",
		"do=pause&kind=queue&for=1h&reason=r":                 "queue pause x --reason r --for 1h",
		"do=pause&kind=job&for=1h&reason=r":                   "job pause x --reason r --for 1h",
		"do=run&kind=job&reason=r":                            "job run x --reason r",
		"do=value&kind=register&version=4&value=[1,%0D%0A+2]": "cas x 4 '[1,2]'",
		"do=value&kind=register&version=4&value=+a%0D%0Ab":    `cas x 4 $' a\nb'`,
		"do=value&kind=register&version=4&value=":             "cas x 4 ''",
		"do=value&kind=register&version=4&value=%2220%22":     "cas x 4 20 --text",

		"do=delete&kind=queue&reason=r" + strings.Repeat("&item=i", 30): "queue rm x" + strings.Repeat(" i", 30) + " --state dead --reason r",
	} {
		response, err := http.PostForm(s.url+"/act", must(url.ParseQuery("preview=command&backend=mem&name=x&"+fields)))
		require.NoError(t, err)
		var result struct{ Command string }
		require.NoError(t, json.NewDecoder(response.Body).Decode(&result), fields)
		require.NoError(t, response.Body.Close())
		require.Equal(t, "lockctl "+want+" --backend etcd://h:1", result.Command)
	}
	require.Empty(t, must(s.client.Objects(t.Context(), recipes.Filter{})), "a preview changes nothing")
	require.Contains(t, s.readText("/act?do=permits&backend=mem&kind=semaphore&name=x", nil), "lockctl semaphore x 1 ", "the initial value counts")
}

// TestEnterSubmitsWhatTheFormShows checks the default button of every form, which Enter presses.
func TestEnterSubmitsWhatTheFormShows(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	for _, a := range action.All() {
		_, page := get(t, s.url+"/act?backend=mem&name=x&do="+a.Name+"&kind="+string(a.Kinds[0]))
		_, form, _ := strings.Cut(page, `<form class="dialog"`)
		require.NotContains(t, findAttr(t, form, `(<button[^>]*>)`), "name=", a.Name)
	}

	// The form lists only the most common errors, but must not fall back to all dead letters for a rare one.
	q := must(recipes.NewQueue[int](s.client, "mails", &recipes.QueueOptions{MaxAttempts: 1}))
	for i := range 60 {
		addDeadLetter(t, q, fmt.Sprint("m", i), i, recipes.Failure{Error: strings.Repeat("e", i+1)})
	}
	rare := strings.Repeat("e", 60)
	eventually(t, "the error should be selected", func() bool {
		_, page := get(t, s.url+"/act?do=delete&backend=mem&kind=queue&name=mails&error="+rare)
		return strings.Contains(page, "All dead letters (60)") && strings.Contains(page, `<option value="`+rare+`" selected>`)
	})
}

func TestBrowserActionForms(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	s.addDeadLetters(1)
	browser := startBrowser(t)
	queue := browser.openTab()
	queue.openLive(s.url + "/object?backend=mem&kind=queue&name=mails")
	const buttons = "document.querySelector('.acts').innerText"
	queue.waitFor(buttons + ".includes('Requeue') && " + buttons + ".includes('Pause') && !" + buttons + ".includes('Resume')")
	queue.eval("addEventListener('submit', (event) => { window.method = event.submitter.formMethod; }), ''")
	queue.click(`input[name="item"]`)
	queue.press("\r")
	require.Equal(t, "dialog /object", queue.eval("window.method + ' ' + location.pathname"), "Enter on a checkbox chooses no action")

	page := browser.openTab(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}))
	page.open(s.url + "/act?do=pause&backend=mem&kind=queue&name=mails")
	page.typeInto("#reason", "it's late")
	page.typeInto("#for", "90m")
	page.waitFor(`document.querySelector('#command').innerText.includes("--reason 'it'\\''s late' --for 90m")`)
	require.NotContains(t, page.eval("performance.getEntries().map((entry) => entry.name).join()"), "late")
	page.press("\r")
	paused := s.waitForObject(recipes.KindQueue, "mails", func(o recipes.Object) bool { return o.State.(recipes.QueueState).Pause != nil })
	require.WithinDuration(t, time.Now().Add(90*time.Minute), paused.State.(recipes.QueueState).Pause.Until, 5*time.Minute)
	page.waitFor("location.pathname === '/object' && " + isLive)
	queue.waitFor(buttons + ".includes('Resume') && !" + buttons + ".includes('Pause')")

	j := s.startJob("nightly")
	s.submit(s.loadForm("pause", recipes.KindJob, j.name, "for", "1h"))
	must(must(s.client.Mutex("deploy", nil)).Lock(t.Context()))
	since := s.waitForObject(recipes.KindLock, "deploy", isHeld).HoldingSince[0]
	for _, query := range []string{"do=remove&kind=queue&name=mails", "do=remove&kind=job&name=nightly", "do=ask&name=deploy", "do=break&name=deploy"} {
		page.open(s.url + "/act?backend=mem&" + query)
		require.NotRegexp(t, `\bUTC\b|:[\d.]+Z`, page.eval("document.querySelector('.dialog').innerText"), query)
		page.checkAccessibility()
	}
	require.Contains(t, page.eval("document.querySelector('.participants').innerText"), since.In(time.FixedZone("", 9*60*60)).Format(time.DateTime))
}
