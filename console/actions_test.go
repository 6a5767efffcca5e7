package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A fixture is a running console that can perform actions, together with a client of its backend.
type fixture struct {
	t       *testing.T
	c       *Console
	url     string
	client  *recipes.Client
	backend string // the name of the client's backend; defaults to "mem"
}

// openMemory returns a client of an in-memory store.
func openMemory(t *testing.T, server *memory.Server, owner recipes.Owner) *recipes.Client {
	client := must(memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: owner, BreakGrace: time.Millisecond}}))
	t.Cleanup(func() { client.Close() })
	return client
}

// actOnMemory returns a Backend.Act function for an in-memory store.
func actOnMemory(server *memory.Server) func(context.Context, recipes.Owner) (*operate.Client, error) {
	return func(_ context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: by}})
		return operate.New(client), err
	}
}

func newFixture(t *testing.T, opts *Options) fixture {
	server := memory.NewServer()
	s := fixture{t: t, client: openMemory(t, server, recipes.Owner{Program: "deployer", Host: "ci-4", PID: 11})}
	s.c = must(New([]Backend{{Name: "mem", Recorded: "etcd://h:1", Client: s.client, Act: actOnMemory(server)}}, opts))
	s.c.stream.Timing.Frame, s.c.alerts.Interval = time.Millisecond, time.Millisecond
	s.url = serve(t, s.c)
	awaitLive(t, s.c)
	return s
}

// waitForObject waits until the console's copy of an object meets the condition, and returns it.
func (s fixture) waitForObject(kind recipes.Kind, name string, condition func(recipes.Object) bool) recipes.Object {
	s.t.Helper()
	var o recipes.Object
	eventually(s.t, "the object should reach the expected state", func() bool {
		o = s.c.model.Object(cmp.Or(s.backend, "mem"), recipes.Object{Kind: kind, Name: name}).Object
		return condition(o)
	})
	return o
}

// postForm posts a form without following redirects, and returns the response and its unescaped body.
func (s fixture) postForm(path string, form url.Values, header ...string) (httpResult, string) {
	s.t.Helper()
	request := must(http.NewRequest(http.MethodPost, s.url+path, strings.NewReader(form.Encode())))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	setPairs(request.Header, header)
	response, err := http.DefaultTransport.RoundTrip(request)
	require.NoError(s.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(s.t, err)
	return httpResult{response.StatusCode, response.Header, path}, html.UnescapeString(string(body))
}

// loadForm returns the prefilled form of an action's page, with a reason and the given field names and values.
func (s fixture) loadForm(do string, kind recipes.Kind, name string, fields ...string) url.Values {
	s.t.Helper()
	response, page := get(s.t, s.url+"/act?do="+do+"&"+url.Values{"backend": {"mem"}, "kind": {string(kind)}, "name": {name}}.Encode())
	require.Equal(s.t, http.StatusOK, response.code, page)
	form := url.Values{}
	for _, input := range regexp.MustCompile(`<input [^>]*>`).FindAllString(page, -1) {
		attribute := func(name string) string {
			if m := regexp.MustCompile(` ` + name + `="([^"]*)"`).FindStringSubmatch(input); m != nil {
				return html.UnescapeString(m[1])
			}
			return ""
		}
		if attribute("type") != "radio" || strings.Contains(input, " checked") {
			form.Add(attribute("name"), attribute("value"))
		}
	}
	form.Set("reason", "because")
	return setPairs(form, fields)
}

// submit submits a form that must succeed, and returns the confirmation on the object's page.
func (s fixture) submit(form url.Values) string {
	s.t.Helper()
	response, page := s.postForm("/act", form)
	require.Equal(s.t, http.StatusSeeOther, response.code, page)
	_, page = get(s.t, s.url+response.header.Get("Location"))
	confirmation := regexp.MustCompile(`<p class="done" role="status">([^<]*)</p>`).FindStringSubmatch(page)
	require.NotNil(s.t, confirmation, page)
	return confirmation[1]
}

func isHeld(o recipes.Object) bool   { return len(o.Holders()) > 0 }
func hasState(o recipes.Object) bool { return o.State != nil }

func TestRequestReleaseAndBreakLock(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newFixture(t, &Options{AllowChanges: true})
	m := must(s.client.Mutex("deploy/prod", nil))
	hold := must(m.Lock(ctx))
	s.waitForObject(recipes.KindLock, "deploy/prod", isHeld)

	_, page := get(t, s.url+"/object?backend=mem&name=deploy/prod")
	require.Contains(t, page, `href="/act?do=break&amp;backend=mem&amp;kind=mutex&amp;name=deploy/prod"`)
	require.NotContains(t, page, "read-only")
	_, page = get(t, s.url+"/act?do=break&backend=mem&name=deploy/prod")
	require.Contains(t, page, "ci-4")
	require.Contains(t, page, "lockctl break deploy/prod --reason TEXT --backend etcd://h:1")

	require.Equal(t, "The release request was sent.", s.submit(s.loadForm("ask", recipes.KindMutex, "deploy/prod")))
	request := <-hold.Asked()
	require.Equal(t, "because", request.Why)
	require.Equal(t, "console", request.By.Program)

	form := s.loadForm("break", recipes.KindMutex, "deploy/prod", "typed", "deploy/production")
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, "The name you typed does not match the lock's name.")
	require.Contains(t, page, `value="because"`, "the form keeps its input")
	form.Set("typed", "deploy/prod")

	// The lock changes hands while the form is open.
	require.NoError(t, hold.Unlock(ctx))
	response, page = s.postForm("/act", form)
	require.Equal(t, http.StatusGone, response.code)
	require.Contains(t, page, "The lock is no longer held")
	hold = must(m.Lock(ctx))
	response, page = s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The lock has changed hands, so it was not broken. The current holder is deployer@ci-4:11.")
	response, page = s.postForm("/api/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	var failure action.Error
	require.NoError(t, json.Unmarshal([]byte(page), &failure))
	require.Equal(t, [2]string{"held", "ci-4"}, [2]string{string(failure.Code), failure.Holder.Host})
	require.NoError(t, context.Cause(hold.Context()))

	s.waitForObject(recipes.KindLock, "deploy/prod", func(o recipes.Object) bool { return isHeld(o) && o.Entries[0].Token == hold.Token() })
	require.Equal(t, "The lock was broken.", s.submit(s.loadForm("break", recipes.KindMutex, "deploy/prod", "typed", "deploy/prod")))
	<-hold.Context().Done()
	lost := (*recipes.LostError)(nil)
	require.ErrorAs(t, context.Cause(hold.Context()), &lost)
	require.Equal(t, recipes.LostBroken, lost.Reason)
}

func TestBreakSelectsAnEntry(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	hold := must(must(s.client.RWMutex("deploy", nil)).Lock(t.Context()))
	removed := make(chan error, 1)
	go func() {
		_, err := must(s.client.RWMutex("deploy", nil)).Lock(t.Context())
		removed <- err
	}()
	lock := s.waitForObject(recipes.KindLock, "deploy", func(o recipes.Object) bool { return len(o.Entries) == 2 })

	form := s.loadForm("break", lock.Kind, "deploy", "typed", "deploy")
	for field, entry := range map[string]string{"entry": "", "token": lock.Entries[0].ID} {
		form.Set("entry", entry)
		response, page := s.postForm("/api/act", form)
		require.Equal(t, http.StatusBadRequest, response.code, page)
		var failure action.Error
		require.NoError(t, json.Unmarshal([]byte(page), &failure))
		require.Equal(t, [2]string{"invalid", field}, [2]string{string(failure.Code), failure.Field})
		require.Contains(t, failure.Message, "The "+field+" field is required.")
	}

	form.Set("entry", action.EntryValue(lock.Entries[1]))
	require.Equal(t, "The waiter was removed from the wait queue.", s.submit(form))
	require.ErrorIs(t, <-removed, recipes.ErrLost)
	require.NoError(t, context.Cause(hold.Context()))
}

func TestBreakWaitsUnlessTheUserChoosesOtherwise(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	must(s.client.AcquireDetached(t.Context(), "deploy", time.Hour, nil))
	lock := s.waitForObject(recipes.KindLock, "deploy", func(o recipes.Object) bool { return o.Holding == 1 })
	_, page := get(t, s.url+"/act?do=break&backend=mem&name=deploy")
	require.Contains(t, page, "The lock stays held until its owner releases it, or for up to ")

	form := s.loadForm("break", lock.Kind, "deploy", "typed", "deploy")
	require.Contains(t, s.submit(form), "The break takes effect when")
	require.True(t, must(s.client.Inspect(t.Context(), "deploy")).Entries[0].IsEnding())
	s.waitForObject(recipes.KindLock, "deploy", func(o recipes.Object) bool { return o.Entries[0].IsEnding() })
	_, page = get(t, s.url+"/object?backend=mem&name=deploy")
	require.Contains(t, page, "The hold was broken or is being released.")

	form.Set("now", "yes")
	response, page := s.postForm("/api/act", form)
	require.Equal(t, http.StatusBadRequest, response.code, page)
	form.Set("now", "true")
	require.Equal(t, "The lock was broken.", s.submit(form))
	require.Empty(t, must(s.client.Inspect(t.Context(), "deploy")).Entries)
}

func TestActionsChangeStoredState(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newFixture(t, &Options{AllowChanges: true})

	require.Equal(t, "The barrier was set.", s.submit(s.loadForm("set", recipes.KindBarrier, "gate")))
	barrier := must(s.client.Barrier("gate"))
	require.True(t, must(barrier.IsSet(ctx)))
	s.submit(s.loadForm("lift", recipes.KindBarrier, "gate"))
	require.NoError(t, barrier.Wait(ctx))

	require.Equal(t, "The limit was changed.", s.submit(s.loadForm("limit", recipes.KindLimiter, "api", "rate", "10/s", "burst", "5")))
	s.waitForObject(recipes.KindLimiter, "api", hasState)
	form := s.loadForm("limit", recipes.KindLimiter, "api")
	require.Equal(t, [2]string{"10/s", "5"}, [2]string{form.Get("rate"), form.Get("burst")})
	form.Set("rate", "many")
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, "“many” is not a valid rate")
	require.Contains(t, page, `value="many"`)
	form.Set("rate", "20/s")
	s.submit(form)
	require.Equal(t, "20/s, burst 5", operate.Allows(must(ratelimit.Inspect(ctx, s.client, "api")).Config))

	const odd = "\"\n\u202e<b>" // must survive a round trip through the form
	register := must(recipes.NewRegister[string](s.client, "config"))
	v := must(register.CompareAndSwap(ctx, 0, odd))
	s.waitForObject(recipes.KindRegister, "config", hasState)
	form = s.loadForm("value", recipes.KindRegister, "config")
	require.Equal(t, strconv.FormatUint(v.Version, 10), form.Get("version"))
	_, page = get(t, s.url+"/act?do=value&backend=mem&kind=register&name=config")
	typed := regexp.MustCompile(`(?s)<textarea[^>]*>\n(.*)</textarea>`).FindStringSubmatch(page)[1]
	form.Set("value", html.UnescapeString(typed))
	s.submit(form)
	v = must(register.Get(ctx))
	require.Equal(t, odd, v.Value)
	form.Set("value", "mine\r\nis text") // the form's version is stale
	response, page = s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The value has changed since you loaded the page")
	form.Set("version", strconv.FormatUint(v.Version, 10))
	s.submit(form)
	v = must(register.Get(ctx))
	require.Equal(t, "mine\nis text", v.Value)
	require.Equal(t, "console", v.By.Program)
	require.Equal(t, "The stored state was removed.", s.submit(s.loadForm("remove", recipes.KindRegister, "config")))

	latch := must(s.client.Latch("migrated", 1))
	must(latch.Left(ctx))
	response, _ = s.postForm("/act", s.loadForm("remove", recipes.KindLatch, "migrated"))
	require.Equal(t, http.StatusGone, response.code)
	must(latch.CountDown(ctx))
	s.waitForObject(recipes.KindLatch, "migrated", hasState)
	s.submit(s.loadForm("remove", recipes.KindLatch, "migrated"))

	semaphore := must(s.client.Semaphore("gpus", 2, nil))
	hold := must(semaphore.Lock(ctx))
	defer func() { _ = hold.Unlock(ctx) }()
	s.waitForObject(recipes.KindLock, "gpus", isHeld)
	s.submit(s.loadForm("permits", recipes.KindSemaphore, "gpus", "permits", "7"))
	require.Equal(t, 7, must(semaphore.Limit(ctx)))
	response, page = s.postForm("/act", s.loadForm("remove", recipes.KindSemaphore, "gpus"))
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "Nothing was removed: the object is in use.")
	acts := must(s.client.Acts(ctx))
	require.Len(t, acts, 9)
	require.Equal(t, "because", acts[0].Reason)
}

// addDeadLetter puts an item into a queue that allows one attempt, and fails that attempt.
func addDeadLetter[T any](t *testing.T, q *recipes.Queue[T], id string, value T, failure recipes.Failure) {
	must(q.Put(t.Context(), value, &recipes.PutOptions{ID: id}))
	require.NoError(t, must(q.Take(t.Context())).Fail(t.Context(), 0, failure))
}

// addDeadLetters adds n dead letters to the queue "mails", alternating between two errors.
func (s fixture) addDeadLetters(n int) {
	q := must(recipes.NewQueue[int](s.client, "mails", &recipes.QueueOptions{MaxAttempts: 1}))
	for i := range n {
		addDeadLetter(s.t, q, fmt.Sprint("m", i), i, recipes.Failure{Error: fmt.Sprint("no host ", i%2)})
	}
}

func TestRequeueChecksOnlyTheFormsCounts(t *testing.T) {
	t.Parallel()
	s := newFixture(t, &Options{AllowChanges: true})
	s.addDeadLetters(4)
	form := url.Values{"do": {"requeue"}, "backend": {"mem"}, "kind": {"queue"}, "name": {"mails"}, "reason": {"fixed"}, "error": {"no host 0"}}
	form["seen"] = []string{"1 ", "1 no host 0"}
	response, body := s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code, body)
	form.Set("seen", "1")
	response, body = s.postForm("/api/act", form)
	require.Equal(t, http.StatusOK, response.code, body)
}

func TestQueueActions(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newFixture(t, &Options{AllowChanges: true})
	s.addDeadLetters(9)
	dead := func(n int) func(recipes.Object) bool {
		return func(o recipes.Object) bool {
			state, _ := o.State.(recipes.QueueState)
			return state.Count(time.Now())[recipes.ItemDead] == n
		}
	}
	s.waitForObject(recipes.KindQueue, "mails", dead(9))
	_, page := get(t, s.url+"/object?backend=mem&kind=queue&name=mails")
	require.Contains(t, page, `<input type="checkbox" form="picked" name="item" value="m3`+"\t")
	response, page := s.postForm("/act?preview=1&backend=mem&kind=queue&name=mails", url.Values{"do": {"requeue"}, "item": {"m3", "m4"}})
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, page, "2 items selected")
	require.Contains(t, page, "lockctl queue requeue mails m3 m4 --reason TEXT --backend etcd://h:1")

	form := s.loadForm("requeue", recipes.KindQueue, "mails")
	form["item"] = []string{"m3", "m4", "none"}
	require.Equal(t, "Requeued 2 items. Skipped 1 item, because only dead letters that have not changed can be requeued.", s.submit(form))
	s.waitForObject(recipes.KindQueue, "mails", dead(7))
	form = s.loadForm("delete", recipes.KindQueue, "mails", "error", "no host 1")
	_, page = s.postForm("/act?preview=1", form)
	require.Contains(t, page, "no host 1 (3)")
	require.Equal(t, "Deleted 3 items.", s.submit(form))
	response, page = s.postForm("/act", form)
	require.Equal(t, http.StatusGone, response.code, page)
	s.addDeadLetters(1)
	form = s.loadForm("delete", recipes.KindQueue, "mails")
	form["seen"] = []string{"1 "}
	response, page = s.postForm("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The number of matching dead letters has grown")

	q := must(recipes.NewQueue[int](s.client, "mails", nil))
	response, _ = s.postForm("/act", s.loadForm("pause", recipes.KindQueue, "mails", "for", "soon"))
	require.Equal(t, http.StatusBadRequest, response.code)
	s.submit(s.loadForm("pause", recipes.KindQueue, "mails", "for", "2h"))
	require.Equal(t, "because", must(q.Paused(ctx)).Reason)
	s.submit(s.loadForm("resume", recipes.KindQueue, "mails"))
	response, _ = s.postForm("/act", s.loadForm("resume", recipes.KindQueue, "mails"))
	require.Equal(t, http.StatusGone, response.code)
}

func TestUnauthorizedOrInvalidActionsAreRejected(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	_, page := get(t, s.url+"/object?backend=mem&kind=barrier&name=gate")
	require.Contains(t, page, `href="/act?do=set&amp;`, "the button links to the equivalent command")
	require.Contains(t, page, "read-only")
	_, page = get(t, s.url+"/act?do=set&backend=mem&kind=barrier&name=gate")
	require.Contains(t, page, "lockctl barrier set gate --backend etcd://h:1")
	require.NotContains(t, page, "<button")
	form := url.Values{"do": {"set"}, "backend": {"mem"}, "kind": {"barrier"}, "name": {"gate"}, "reason": {"x"}}
	response, page := s.postForm("/act", form)
	require.Equal(t, http.StatusForbidden, response.code)
	require.Contains(t, page, "--allow-changes")

	s = newFixture(t, &Options{AllowChanges: true})
	for _, from := range [][]string{{"Origin", "https://evil.example"}, {"Sec-Fetch-Site", "cross-site"}} {
		for _, path := range []string{"/act", "/api/act"} {
			response, _ = s.postForm(path, form, from...)
			require.Equal(t, http.StatusForbidden, response.code)
		}
	}
	response, _ = s.postForm("/api/act", url.Values{"do": {"requeue"}, "backend": {"mem"}, "kind": {"barrier"}, "name": {"gate"}})
	require.Equal(t, http.StatusNotFound, response.code)
	form.Set("reason", strings.Repeat("x", maxFormSize))
	response, _ = s.postForm("/act", form)
	require.Equal(t, http.StatusRequestEntityTooLarge, response.code)
	form.Set("reason", " ")
	response, page = s.postForm("/api/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, `"field":"reason"`)
	require.False(t, must(must(s.client.Barrier("gate")).IsSet(t.Context())), "rejected actions have no effect")
}

// TestBrowserPerformsActions requests the release of a lock, breaks it, raises a rate limit and selects a dead letter.
func TestBrowserPerformsActions(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newFixture(t, &Options{AllowChanges: true})
	hold := must(must(s.client.Mutex("deploy/prod", nil)).Lock(ctx))
	must(ratelimit.Set(ctx, s.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))
	s.waitForObject(recipes.KindLimiter, "api", hasState)

	page := startBrowser(t).openTab()
	page.openLive(s.url + "/locks")
	page.click("tr[data-name='deploy/prod'] th a")
	page.waitFor("location.pathname === '/object' && " + isLive)
	page.click("a[href*='do=ask']")
	page.waitFor("document.querySelector('#reason')")
	page.requireContrast("ask")
	page.typeInto("#reason", "urgent fix")
	page.click(".buttons button")
	page.waitFor("document.querySelector('.done').innerText === 'The release request was sent.' && " + isLive)
	require.Equal(t, "urgent fix", (<-hold.Asked()).Why)
	page.waitFor("!location.search.includes('done')") // so that a reload does not repeat the confirmation

	page.click("a[href*='do=break']")
	page.waitFor("document.querySelector('#typed')")
	page.requireContrast("break")
	page.typeInto("#typed", "deploy/prod")
	page.typeInto("#reason", "it hangs")
	page.click(".buttons button")
	page.waitFor("document.querySelector('.done').innerText === 'The lock was broken.' && " + isLive)
	<-hold.Context().Done()

	page.openLive(s.url + "/object?backend=mem&kind=limiter&name=api")
	page.click("a[href*='do=limit']")
	page.waitFor("document.querySelector('#rate')")
	page.typeInto("#rate", "50/s")
	page.typeInto("#reason", "sale")
	page.click(".buttons button")
	page.waitFor("document.querySelector('#object').innerText.includes('50/s') && " + isLive)
	require.Equal(t, ratelimit.PerSecond(50), must(ratelimit.Inspect(ctx, s.client, "api")).Config.Rate)

	// The selection survives changes to other rows.
	s.addDeadLetters(2)
	page.open(s.url + "/object?backend=mem&kind=queue&name=mails")
	page.waitFor(isLive + " && " + rowElement("m1"))
	page.click("tr[data-key=m1] .c-pick input")
	q := must(recipes.NewQueue[int](s.client, "mails", nil))
	require.NoError(t, q.Remove(ctx, "m0"))
	page.waitFor("!" + rowElement("m0"))
	page.click(".acts button[value=requeue]")
	page.waitFor("document.body.innerText.includes('1 item selected') && document.querySelector('[name=item]').value.startsWith('m1\\t')")
}
