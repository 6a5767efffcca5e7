package console

import (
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

// A site to act on: a console that may change a service, and a client of that service.
type stage struct {
	t      *testing.T
	c      *Console
	url    string
	client *recipes.Client
}

// openMemory opens a client of a service in memory.
func openMemory(t *testing.T, server *memory.Server, owner recipes.Owner) *recipes.Client {
	client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: owner, BreakGrace: time.Millisecond}})
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func newStage(t *testing.T, opts *Options) stage {
	server := memory.NewServer()
	s := stage{t: t, client: openMemory(t, server, recipes.Owner{Program: "deployer", Host: "ci-4", PID: 11})}
	backend := Backend{Name: "mem", Recorded: "etcd://h:1", Client: s.client, Act: func(_ context.Context, by recipes.Owner) (*operate.Client, error) {
		client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Owner: by, BreakGrace: time.Millisecond}})
		return operate.New(client), err
	}}
	var err error
	s.c, err = New([]Backend{backend}, opts)
	require.NoError(t, err)
	s.c.stream.Timing.Frame, s.c.alerts.Interval = time.Millisecond, time.Millisecond
	s.url = serve(t, s.c)
	awaitLive(t, s.c)
	return s
}

// seen waits until the console has an object as it should be.
func (s stage) seen(kind recipes.Kind, name string, as func(recipes.Object) bool) recipes.Object {
	s.t.Helper()
	var o recipes.Object
	eventually(s.t, "the console should see it", func() bool {
		o = s.c.model.Object("mem", recipes.Object{Kind: kind, Name: name}).Object
		return as(o)
	})
	return o
}

// send posts a form, and returns the answer and its page without following redirects.
func (s stage) send(path string, form url.Values, header ...string) (answered, string) {
	s.t.Helper()
	request, err := http.NewRequest(http.MethodPost, s.url+path, strings.NewReader(form.Encode()))
	require.NoError(s.t, err)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultTransport.RoundTrip(request)
	require.NoError(s.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(s.t, err)
	return answered{response.StatusCode, response.Header, path}, html.UnescapeString(string(body))
}

// form is the one that the page of an act has, as it was filled in, with more fields.
func (s stage) form(do string, kind recipes.Kind, name string, more ...string) url.Values {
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
	for i := 0; i < len(more); i += 2 {
		form.Set(more[i], more[i+1])
	}
	return form
}

// done sends a form that is to be heeded, and returns what the object's page says then.
func (s stage) done(form url.Values) string {
	s.t.Helper()
	response, page := s.send("/act", form)
	require.Equal(s.t, http.StatusSeeOther, response.code, page)
	_, page = get(s.t, s.url+response.header.Get("Location"))
	said := regexp.MustCompile(`<p class="done" role="status">([^<]*)</p>`).FindStringSubmatch(page)
	require.NotNil(s.t, said, page)
	return said[1]
}

func held(o recipes.Object) bool { return len(o.Holders()) > 0 }

func TestActsOnLocks(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newStage(t, &Options{AllowChanges: true})
	m, err := s.client.Mutex("deploy/prod", nil)
	require.NoError(t, err)
	hold, err := m.Lock(ctx)
	require.NoError(t, err)
	s.seen(recipes.KindLock, "deploy/prod", held)

	_, page := get(t, s.url+"/object?backend=mem&name=deploy/prod")
	require.Contains(t, page, `href="/act?do=break&amp;backend=mem&amp;kind=mutex&amp;name=deploy/prod"`)
	require.NotContains(t, page, "read-only")
	_, page = get(t, s.url+"/act?do=break&backend=mem&name=deploy/prod")
	require.Contains(t, page, "ci-4")
	require.Contains(t, page, "lockctl break deploy/prod --reason TEXT --backend etcd://h:1")

	require.Equal(t, "The release request was sent.", s.done(s.form("ask", recipes.KindMutex, "deploy/prod")))
	request := <-hold.Asked()
	require.Equal(t, "because", request.Why)
	require.Equal(t, "console", request.By.Program)

	form := s.form("break", recipes.KindMutex, "deploy/prod", "typed", "deploy/production")
	response, page := s.send("/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, "The name you typed does not match the lock's name.")
	require.Contains(t, page, `value="because"`, "what was typed is still there")
	form.Set("typed", "deploy/prod")

	// It changes hands while the page is open.
	require.NoError(t, hold.Unlock(ctx))
	response, page = s.send("/act", form)
	require.Equal(t, http.StatusGone, response.code)
	require.Contains(t, page, "The lock is no longer held")
	hold, err = m.Lock(ctx)
	require.NoError(t, err)
	response, page = s.send("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The lock has changed hands, so it was not broken. The current holder is deployer@ci-4:11.")
	response, page = s.send("/api/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	var failure action.Error
	require.NoError(t, json.Unmarshal([]byte(page), &failure))
	require.Equal(t, [2]string{"held", "ci-4"}, [2]string{string(failure.Code), failure.Holder.Host})
	require.NoError(t, context.Cause(hold.Context()))

	s.seen(recipes.KindLock, "deploy/prod", func(o recipes.Object) bool { return held(o) && o.Entries[0].Token == hold.Token() })
	require.Equal(t, "The lock was broken.", s.done(s.form("break", recipes.KindMutex, "deploy/prod", "typed", "deploy/prod")))
	<-hold.Context().Done()
	lost := (*recipes.LostError)(nil)
	require.ErrorAs(t, context.Cause(hold.Context()), &lost)
	require.Equal(t, recipes.LostBroken, lost.Reason)
}

func TestBreakSelectsAnEntry(t *testing.T) {
	t.Parallel()
	s := newStage(t, &Options{AllowChanges: true})
	hold := must(must(s.client.RWMutex("deploy", nil)).Lock(t.Context()))
	removed := make(chan error, 1)
	go func() {
		_, err := must(s.client.RWMutex("deploy", nil)).Lock(t.Context())
		removed <- err
	}()
	lock := s.seen(recipes.KindLock, "deploy", func(o recipes.Object) bool { return len(o.Entries) == 2 })

	form := s.form("break", lock.Kind, "deploy", "typed", "deploy")
	for field, entry := range map[string]string{"entry": "", "token": lock.Entries[0].ID} {
		form.Set("entry", entry)
		response, page := s.send("/api/act", form)
		require.Equal(t, http.StatusBadRequest, response.code, page)
		var failure action.Error
		require.NoError(t, json.Unmarshal([]byte(page), &failure))
		require.Equal(t, [2]string{"invalid", field}, [2]string{string(failure.Code), failure.Field})
		require.Contains(t, failure.Message, "The "+field+" field is required.")
	}

	form.Set("entry", action.EntryValue(lock.Entries[1]))
	require.Equal(t, "The waiter was removed from the wait queue.", s.done(form))
	require.ErrorIs(t, <-removed, recipes.ErrLost)
	require.NoError(t, context.Cause(hold.Context()))
}

func TestActsOnWhatIsStored(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newStage(t, &Options{AllowChanges: true})
	there := func(o recipes.Object) bool { return o.State != nil }

	require.Equal(t, "The barrier was set.", s.done(s.form("set", recipes.KindBarrier, "gate")))
	barrier, err := s.client.Barrier("gate")
	require.NoError(t, err)
	set, err := barrier.IsSet(ctx)
	require.NoError(t, err)
	require.True(t, set)
	s.done(s.form("lift", recipes.KindBarrier, "gate"))
	require.NoError(t, barrier.Wait(ctx))

	require.Equal(t, "The limit was changed.", s.done(s.form("limit", recipes.KindLimiter, "api", "rate", "10/s", "burst", "5")))
	s.seen(recipes.KindLimiter, "api", there)
	form := s.form("limit", recipes.KindLimiter, "api")
	require.Equal(t, [2]string{"10/s", "5"}, [2]string{form.Get("rate"), form.Get("burst")})
	form.Set("rate", "many")
	response, page := s.send("/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, "“many” is not a valid rate")
	require.Contains(t, page, `value="many"`)
	form.Set("rate", "20/s")
	s.done(form)
	state, err := ratelimit.Inspect(ctx, s.client, "api")
	require.NoError(t, err)
	require.Equal(t, "20/s, burst 5", operate.Allows(state.Config))

	const odd = "\"\n\u202e<b>" // stays as it is through a form
	register, err := recipes.NewRegister[string](s.client, "config")
	require.NoError(t, err)
	v, err := register.CompareAndSwap(ctx, 0, odd)
	require.NoError(t, err)
	s.seen(recipes.KindRegister, "config", there)
	form = s.form("value", recipes.KindRegister, "config")
	require.Equal(t, strconv.FormatUint(v.Version, 10), form.Get("version"))
	_, page = get(t, s.url+"/act?do=value&backend=mem&kind=register&name=config")
	typed := regexp.MustCompile(`(?s)<textarea[^>]*>\n(.*)</textarea>`).FindStringSubmatch(page)[1]
	form.Set("value", html.UnescapeString(typed))
	s.done(form)
	v, err = register.Get(ctx)
	require.NoError(t, err)
	require.Equal(t, odd, v.Value)
	form.Set("value", "mine\r\nis text") // but the version is not that any more
	response, page = s.send("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The value has changed since you loaded the page")
	form.Set("version", strconv.FormatUint(v.Version, 10))
	s.done(form)
	v, err = register.Get(ctx)
	require.NoError(t, err)
	require.Equal(t, "mine\nis text", v.Value)
	require.Equal(t, "console", v.By.Program)
	require.Equal(t, "The stored state was removed.", s.done(s.form("remove", recipes.KindRegister, "config")))

	latch, err := s.client.Latch("migrated", 1)
	require.NoError(t, err)
	_, err = latch.Left(ctx)
	require.NoError(t, err)
	response, _ = s.send("/act", s.form("remove", recipes.KindLatch, "migrated"))
	require.Equal(t, http.StatusGone, response.code)
	_, err = latch.CountDown(ctx)
	require.NoError(t, err)
	s.seen(recipes.KindLatch, "migrated", there)
	s.done(s.form("remove", recipes.KindLatch, "migrated"))

	semaphore, err := s.client.Semaphore("gpus", 2, nil)
	require.NoError(t, err)
	hold, err := semaphore.Lock(ctx)
	require.NoError(t, err)
	defer func() { _ = hold.Unlock(ctx) }()
	s.seen(recipes.KindLock, "gpus", held)
	s.done(s.form("permits", recipes.KindSemaphore, "gpus", "permits", "7"))
	limit, err := semaphore.Limit(ctx)
	require.NoError(t, err)
	require.Equal(t, 7, limit)
	response, page = s.send("/act", s.form("remove", recipes.KindSemaphore, "gpus"))
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "Nothing was removed: the object is in use.")
	acts, err := s.client.Acts(ctx)
	require.NoError(t, err)
	require.Len(t, acts, 9)
	require.Equal(t, "because", acts[0].Reason)
}

// bury puts items into a queue that are dead letters at once, each with the error of its number modulo 2.
func (s stage) bury(n int) {
	ctx := context.Background()
	q, err := recipes.NewQueue[int](s.client, "mails", &recipes.QueueOptions{MaxAttempts: 1})
	require.NoError(s.t, err)
	for i := range n {
		_, err := q.Put(ctx, i, &recipes.PutOptions{ID: fmt.Sprint("m", i)})
		require.NoError(s.t, err)
		item, err := q.Take(ctx)
		require.NoError(s.t, err)
		require.NoError(s.t, item.Fail(ctx, 0, recipes.Failure{Error: fmt.Sprint("no host ", i%2)}))
	}
}

func TestActsOnQueues(t *testing.T) {
	t.Parallel()
	ctx, s := context.Background(), newStage(t, &Options{AllowChanges: true})
	s.bury(9)
	dead := func(n int) func(recipes.Object) bool {
		return func(o recipes.Object) bool {
			state, _ := o.State.(recipes.QueueState)
			return state.Count(time.Now())[recipes.ItemDead] == n
		}
	}
	s.seen(recipes.KindQueue, "mails", dead(9))
	_, page := get(t, s.url+"/object?backend=mem&kind=queue&name=mails")
	require.Contains(t, page, `<input type="checkbox" form="picked" name="item" value="m3"`)
	response, page := s.send("/act?preview=1&backend=mem&kind=queue&name=mails", url.Values{"do": {"requeue"}, "item": {"m3", "m4"}})
	require.Equal(t, http.StatusOK, response.code)
	require.Contains(t, page, "2 items selected")
	require.Contains(t, page, "lockctl queue requeue mails m3 m4 --reason TEXT --backend etcd://h:1")

	form := s.form("requeue", recipes.KindQueue, "mails")
	form["item"] = []string{"m3", "m4", "none"}
	require.Equal(t, "Requeued 2 items. Skipped 1 item that had changed in the meantime.", s.done(form))
	s.seen(recipes.KindQueue, "mails", dead(7))
	form = s.form("delete", recipes.KindQueue, "mails", "error", "no host 1")
	_, page = s.send("/act?preview=1", form)
	require.Contains(t, page, "no host 1 (3)")
	require.Equal(t, "Deleted 3 items.", s.done(form))
	response, page = s.send("/act", form)
	require.Equal(t, http.StatusGone, response.code, page)
	s.bury(1)
	form = s.form("delete", recipes.KindQueue, "mails")
	form["seen"] = []string{"1 "}
	response, page = s.send("/act", form)
	require.Equal(t, http.StatusConflict, response.code)
	require.Contains(t, page, "The number of matching dead letters has grown")

	q, err := recipes.NewQueue[int](s.client, "mails", nil)
	require.NoError(t, err)
	response, _ = s.send("/act", s.form("pause", recipes.KindQueue, "mails", "for", "soon"))
	require.Equal(t, http.StatusBadRequest, response.code)
	s.done(s.form("pause", recipes.KindQueue, "mails", "for", "2h"))
	pause, err := q.Paused(ctx)
	require.NoError(t, err)
	require.Equal(t, "because", pause.Reason)
	s.done(s.form("resume", recipes.KindQueue, "mails"))
	response, _ = s.send("/act", s.form("resume", recipes.KindQueue, "mails"))
	require.Equal(t, http.StatusGone, response.code)
}

func TestWhoMayNotAct(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	_, page := get(t, s.url+"/object?backend=mem&kind=barrier&name=gate")
	require.Contains(t, page, `href="/act?do=set&amp;`, "it leads to the command")
	require.Contains(t, page, "read-only")
	_, page = get(t, s.url+"/act?do=set&backend=mem&kind=barrier&name=gate")
	require.Contains(t, page, "lockctl barrier set gate --backend etcd://h:1")
	require.NotContains(t, page, "<button")
	form := url.Values{"do": {"set"}, "backend": {"mem"}, "kind": {"barrier"}, "name": {"gate"}, "reason": {"x"}}
	response, page := s.send("/act", form)
	require.Equal(t, http.StatusForbidden, response.code)
	require.Contains(t, page, "--allow-changes")

	s = newStage(t, &Options{AllowChanges: true})
	for _, from := range [][]string{{"Origin", "https://evil.example"}, {"Sec-Fetch-Site", "cross-site"}} {
		for _, path := range []string{"/act", "/api/act"} {
			response, _ = s.send(path, form, from...)
			require.Equal(t, http.StatusForbidden, response.code)
		}
	}
	response, _ = s.send("/api/act", url.Values{"do": {"requeue"}, "backend": {"mem"}, "kind": {"barrier"}, "name": {"gate"}})
	require.Equal(t, http.StatusNotFound, response.code)
	form.Set("reason", strings.Repeat("x", maxForm))
	response, _ = s.send("/act", form)
	require.Equal(t, http.StatusRequestEntityTooLarge, response.code)
	form.Set("reason", " ")
	response, page = s.send("/api/act", form)
	require.Equal(t, http.StatusBadRequest, response.code)
	require.Contains(t, page, `"field":"reason"`)
	barrier, err := s.client.Barrier("gate")
	require.NoError(t, err)
	set, err := barrier.IsSet(context.Background())
	require.NoError(t, err)
	require.False(t, set, "nothing was done")
}

// TestBrowserActs has somebody come because a deploy hangs, ask for its lock, and take it. Then a limit is raised.
func TestBrowserActs(t *testing.T) {
	t.Parallel()
	browser := startBrowser(t)
	ctx, s := context.Background(), newStage(t, &Options{AllowChanges: true})
	m, err := s.client.Mutex("deploy/prod", nil)
	require.NoError(t, err)
	hold, err := m.Lock(ctx)
	require.NoError(t, err)
	_, err = ratelimit.Set(ctx, s.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)})
	require.NoError(t, err)
	s.seen(recipes.KindLimiter, "api", func(o recipes.Object) bool { return o.State != nil })

	page := openTab(browser, t)
	page.open(s.url)
	page.until(isLive)
	page.click("tr[data-name='deploy/prod'] th a")
	page.until("location.pathname === '/object' && " + isLive)
	page.click("a[href*='do=ask']")
	page.until("document.querySelector('#reason')")
	page.isReadable("ask")
	page.write("#reason", "urgent fix")
	page.click(".buttons button")
	page.until("document.querySelector('.done').innerText === 'The release request was sent.' && " + isLive)
	require.Equal(t, "urgent fix", (<-hold.Asked()).Why)
	page.until("!location.search.includes('done')") // a reload does not say it again

	page.click("a[href*='do=break']")
	page.until("document.querySelector('#typed')")
	page.isReadable("break")
	page.write("#typed", "deploy/prod")
	page.write("#reason", "it hangs")
	page.click(".buttons button")
	page.until("document.querySelector('.done').innerText === 'The lock was broken.' && " + isLive)
	<-hold.Context().Done()

	page.open(s.url + "/object?backend=mem&kind=limiter&name=api")
	page.until(isLive)
	page.click("a[href*='do=limit']")
	page.until("document.querySelector('#rate')")
	page.write("#rate", "50/s")
	page.write("#reason", "sale")
	page.click(".buttons button")
	page.until("document.querySelector('#object').innerText.includes('50/s') && " + isLive)
	state, err := ratelimit.Inspect(ctx, s.client, "api")
	require.NoError(t, err)
	require.Equal(t, ratelimit.PerSecond(50), state.Config.Rate)

	// What is chosen stays so while others come and go.
	s.bury(2)
	page.open(s.url + "/object?backend=mem&kind=queue&name=mails")
	page.until(isLive + " && " + row("m1"))
	page.click("tr[data-key=m1] .c-pick input")
	q, err := recipes.NewQueue[int](s.client, "mails", nil)
	require.NoError(t, err)
	require.NoError(t, q.Remove(ctx, "m0"))
	page.until("!" + row("m0"))
	page.click(".acts button[value=requeue]")
	page.until("document.body.innerText.includes('1 item selected') && document.querySelector('[name=item]').value === 'm1'")
}
