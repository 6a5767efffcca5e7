package console

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/console/internal/action"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// canary matches the markers that the tests put into every field that an application or operator controls. A "secret-"
// marker requires the see-values permission, an "open-" marker requires see, and a "never-" marker must not appear on
// any page.
var canary = regexp.MustCompile(`(secret|open|never)-[a-z]+`)

func canariesIn(text, prefix string) []string {
	text = strings.ReplaceAll(text, base64.StdEncoding.EncodeToString([]byte("secret-foreign")), "secret-foreign") // JSON encodes raw values in base64
	all := slices.DeleteFunc(canary.FindAllString(text, -1), func(c string) bool { return !strings.HasPrefix(c, prefix) })
	slices.Sort(all)
	return slices.Compact(all)
}

func (d *deployment) publish(hold *recipes.Hold, value string) {
	require.NoError(d.t, hold.Publish(d.t.Context(), value))
}

// storeMalformed stores a value that the space's recipe cannot decode.
func (d *deployment) storeMalformed(space, name, value string) {
	must(must(recipes.NewRegisterIn[string](d.client, space, name)).CompareAndSwap(d.t.Context(), 0, value))
}

// planters create objects of each kind with the real recipes.
var planters = map[recipes.Kind]func(ctx context.Context, d *deployment){
	recipes.KindLock: func(ctx context.Context, d *deployment) {
		d.publish(must(must(d.client.Mutex("custom", &recipes.MutexOptions{Kind: "custom"})).Lock(ctx)), "secret-custom")
	},
	recipes.KindMutex: func(ctx context.Context, d *deployment) {
		d.publish(must(must(d.client.Mutex("mutex", nil)).Lock(ctx)), "secret-mutex")
		must(must(d.client.Mutex("broken", nil)).Lock(ctx))
		require.NoError(d.t, d.client.Break(ctx, "broken", must(d.client.Inspect(ctx, "broken")).Entries[0], "open-break"))
	},
	recipes.KindRWMutex: func(ctx context.Context, d *deployment) {
		d.publish(must(must(d.client.RWMutex("rwmutex", nil)).RLock(ctx)), "secret-rwmutex")
	},
	recipes.KindSemaphore: func(ctx context.Context, d *deployment) {
		d.publish(must(must(d.client.Semaphore("semaphore", 2, nil)).Lock(ctx)), "secret-semaphore")
		d.storeMalformed(driver.SpaceLimit, "bad-semaphore", "secret-badlimit")
	},
	recipes.KindElection: func(ctx context.Context, d *deployment) {
		must(must(election.New(d.client, "election", nil)).Campaign(ctx, "secret-leader"))
	},
	recipes.KindJob: func(_ context.Context, d *deployment) {
		d.runJob(errors.New("secret-job"))
		d.storeMalformed(driver.SpaceJob, "bad-job", "secret-badjob")
	},
	recipes.KindGroup: func(ctx context.Context, d *deployment) {
		must(must(d.client.Group("group")).Join(ctx, "secret-member"))
	},
	recipes.KindPartition: func(_ context.Context, d *deployment) {
		p := must(d.client.Partition("partition", 1, &recipes.PartitionOptions{Member: "open-member"}))
		d.background(func(ctx context.Context) error {
			return p.Run(ctx, func(ctx context.Context, _ *recipes.Shard) error { <-ctx.Done(); return nil })
		})
	},
	recipes.KindQueue: func(ctx context.Context, d *deployment) {
		must(d.mails().Put(ctx, "secret-undecodable", &recipes.PutOptions{ID: "undecodable"}))
		stop := d.background(func(ctx context.Context) error {
			_, err := must(recipes.NewQueue[time.Time](d.client, "mails", nil)).Take(ctx) // the decoding error quotes the value
			return err
		})
		eventually(d.t, "the item should be a dead letter", func() bool { return len(must(d.mails().DeadLetters(ctx))) == 1 })
		stop()
		must(d.mails().Put(ctx, "secret-item", &recipes.PutOptions{ID: "open-item"}))
		require.NoError(d.t, must(d.mails().Take(ctx)).Fail(ctx, 0, recipes.Failure{Error: "secret-failure", Output: "secret-output"}))
		require.NoError(d.t, operate.New(d.client).Pause(ctx, "mails", recipes.PauseOptions{Reason: "open-pause"}))
	},
	recipes.KindRegister: func(ctx context.Context, d *deployment) {
		c := operate.New(d.client)
		must(c.SetValue(ctx, "register", json.RawMessage(`"never-removed"`), nil, "open-reason"))
		require.NoError(d.t, c.Remove(ctx, must(d.client.Objects(ctx, recipes.Filter{Name: "register"}))[0], ""))
		must(c.SetValue(ctx, "register", json.RawMessage(`"secret-register"`), nil, ""))
		c.Note(ctx, recipes.Act{Do: "rotate", Kind: recipes.KindRegister, Name: "register", Before: "secret-before", After: "secret-after"})
	},
	recipes.KindCounter: func(ctx context.Context, d *deployment) {
		must(must(d.client.Counter("counter")).Add(ctx, 1))
		d.storeMalformed(driver.SpaceCounter, "bad-counter", "secret-badcounter")
	},
	recipes.KindLatch: func(ctx context.Context, d *deployment) {
		must(must(d.client.Latch("latch", 2)).CountDown(ctx))
		d.storeMalformed(driver.SpaceLatch, "bad-latch", "secret-badlatch")
	},
	recipes.KindBarrier: func(ctx context.Context, d *deployment) {
		require.NoError(d.t, operate.New(d.client).SetBarrier(ctx, "barrier", true, "open-barrier"))
	},
	recipes.KindDoubleBarrier: func(ctx context.Context, d *deployment) {
		must(must(d.client.DoubleBarrier("round", 1)).Enter(ctx))
		d.storeMalformed(driver.SpaceRound, "bad-round", "secret-badround")
	},
	recipes.KindOnce: func(ctx context.Context, d *deployment) {
		once := must(recipes.NewOnce[string](d.client, "once", nil))
		must(once.Do(ctx, "open-key", func(context.Context, *recipes.Hold) (string, error) { return "never-result", nil }))
		d.storeMalformed(driver.SpaceResult, "bad-once", "secret-badonce")
	},
	recipes.KindLimiter: func(ctx context.Context, d *deployment) {
		config := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 1}
		set := func(name string) {
			_, _, err := operate.New(d.client).SetLimit(ctx, name, func(ratelimit.State) (ratelimit.Config, error) { return config, nil }, "")
			require.NoError(d.t, err)
		}
		set("api")
		set("api/secret-handset")
		set("team/open-limiter")
		own := must(ratelimit.New(d.client, "team/open-limiter", &ratelimit.Options{Config: config, Timeout: testwait.Timeout}))
		must(own.Allow(ctx, ""))
		require.NoError(d.t, own.Close(ctx))
		set("removed")
		set("removed/secret-orphan")
		require.NoError(d.t, ratelimit.Remove(ctx, d.client, "removed"))
		// With the default timeout, a slow write would drop the refusal counts.
		limiter := must(ratelimit.New(d.client, "api", &ratelimit.Options{Config: config, Timeout: testwait.Timeout}))
		d.t.Cleanup(func() { _ = limiter.Close(context.Background()) }) // the client may be closed already
		for range 3 {
			must(limiter.Allow(ctx, "secret-key"))
		}
		eventually(d.t, "the refused key should be stored", func() bool { return len(must(ratelimit.TopRefused(ctx, d.client, "api"))) > 0 })
		d.storeMalformed(driver.SpaceRate, "bad-limiter", "secret-badlimiter")
	},
}

// The canaries that startWithCanaries stores, without their prefixes.
const (
	secretCanaries = "after badcounter badjob badlatch badlimit badlimiter badonce badround before custom failure foreign handset item job " +
		"key leader member mutex orphan output register rwmutex semaphore undecodable"
	openCanaries = "ack barrier break host item key label limiter link member pause program reason user"
)

func prefixed(prefix, words string) (all []string) {
	for word := range strings.FieldsSeq(words) {
		all = append(all, prefix+word)
	}
	return all
}

// A crawler requests pages as a member of one group.
type crawler struct {
	*deployment
	group   string
	objects []recipes.Object // whose names are public
}

func (c crawler) get(path string) string {
	response, page := fetch(c.t, http.MethodGet, c.url+path, userHeader("ann", c.group))
	require.Less(c.t, response.code, http.StatusInternalServerError, "%s: %s", path, page)
	return page
}

func (c crawler) post(path string, form url.Values) string {
	_, page := c.postForm(path, form, "X-Forwarded-User", "ann", "X-Forwarded-Groups", c.group)
	return page
}

// socket returns the messages of a stream up to the end of its first delivery.
func (c crawler) socket(query string) (all string) {
	conn := dialStream(c.t, c.url, query, userHeader("ann", c.group))
	defer func() { require.NoError(c.t, conn.Close()) }()
	require.NoError(c.t, conn.SetReadDeadline(time.Now().Add(waitTimeout)))
	for range 2 { // the greeting and the snapshot
		_, data, err := conn.ReadMessage()
		require.NoError(c.t, err)
		all += string(data)
	}
	return all
}

// eachObject concatenates the responses to a request for each object.
func (c crawler) eachObject(request func(o recipes.Object, query string) string) (all string) {
	for _, o := range c.objects {
		all += request(o, url.Values{"backend": {"prod"}, "kind": {string(o.Kind)}, "name": {o.Name}}.Encode())
	}
	return all
}

// eachAction concatenates the responses to a request for each action on each object.
func (c crawler) eachAction(request func(form url.Values) string) string {
	return c.eachObject(func(o recipes.Object, _ string) (all string) {
		for _, a := range action.For(o.Kind, live.Backend{}) {
			all += request(validForm(a.Name, "prod", o))
		}
		return all
	})
}

// conflicts submits forms that fail because the object has changed. The responses show its current state.
func (c crawler) conflicts(path string) string {
	return c.eachAction(func(form url.Values) string {
		if !slices.Contains([]string{"break", "value", "delete"}, form.Get("do")) {
			form.Del("reason") // so that nothing changes
		}
		return c.post(path, form)
	})
}

func (c crawler) eachProblem(request func(id string) string) (all string) {
	for _, p := range c.problems() {
		all += request(p.ID)
	}
	return all
}

// history reads all pages of a query, one row per page.
func (c crawler) history(query string) (all string) {
	for cursor := ""; ; {
		var page statejson.History
		text := c.get("/api/history?limit=1&" + query + "&cursor=" + cursor)
		require.NoError(c.t, json.Unmarshal([]byte(text), &page), text)
		if all, cursor = all+text, page.Next; cursor == "" {
			return all
		}
	}
}

// A probe reads everything that a route can return.
type probe struct {
	read  func(c crawler) string
	shows string // some of the secrets that the route shows with see-values
}

func getPath(path string) func(crawler) string { return func(c crawler) string { return c.get(path) } }

func perObject(path string) func(crawler) string {
	return func(c crawler) string {
		return c.eachObject(func(_ recipes.Object, query string) string {
			return c.get(path+"?"+query) + c.get(path+"?show=all&"+query)
		})
	}
}

var probes = map[string]probe{
	"GET /":         {getPath("/?show=all"), "register leader key foreign"},
	"GET /overview": {getPath("/overview?backend=prod"), "job failure"},
	"GET /search":   {getPath("/search?q=e"), ""},
	"GET /host":     {getPath("/host?name=open-host"), ""},
	"GET /waits":    {getPath("/waits"), ""},
	"GET /freeze":   {getPath("/freeze"), ""},
	"GET /locks":    {getPath("/locks?show=all"), "register leader key foreign"},

	"GET /jobs":       {getPath("/jobs"), ""},
	"GET /timeline":   {getPath("/timeline?span=1h"), "job"},
	"GET /contention": {getPath("/contention"), ""},

	"GET /audit":     {getPath("/audit"), "before after"},
	"GET /audit.csv": {getPath("/audit.csv"), "before after"},
	"GET /queues":    {getPath("/queues"), ""},
	"GET /previews":  {getPath("/previews?backend=prod&name=mails&id=open-item&id=undecodable"), "item undecodable"},

	"GET /object": {func(c crawler) string {
		return perObject("/object")(c) + c.get("/object?backend=prod&kind=limiter&name=api/s")
	}, "job failure register leader key member"},
	"GET /lock":         {perObject("/lock"), "job leader"},
	"GET /history":      {perObject("/history"), "before after"},
	"GET /item":         {getPath("/item?backend=prod&name=mails&id=open-item"), "item failure output"},
	"GET /problems":     {getPath("/problems"), "job failure"},
	"GET /api/locks":    {getPath("/api/locks"), "job leader mutex rwmutex semaphore custom foreign"},
	"GET /api/objects":  {getPath("/api/objects"), "job failure undecodable register member key handset orphan badjob badlimiter badcounter"},
	"GET /api/problems": {getPath("/api/problems"), "job failure"},
	"GET /api/stats":    {getPath("/api/stats"), ""},
	"GET /metrics":      {getPath("/metrics"), ""},
	"GET /healthz":      {getPath("/healthz"), ""},
	"GET /diagnose":     {getPath("/diagnose?failures=3"), ""},
	"GET /readyz":       {getPath("/readyz"), ""},
	"GET /assets/:name": {func(c crawler) string { return c.get(c.c.assets.Path("icon.svg")) }, ""},
	"POST /act":         {func(c crawler) string { return c.conflicts("/act") }, "register failure"},
	"POST /api/act":     {func(c crawler) string { return c.conflicts("/api/act") }, ""},
	"GET /act": {func(c crawler) string {
		return c.eachAction(func(form url.Values) string { form.Del("value"); return c.get("/act?" + form.Encode()) })
	}, "register failure"},
	"GET /api/history": {func(c crawler) string {
		return c.history("backend=prod") + c.history("backend=prod&acts=true") + c.get("/api/history") + c.get("/api/history?acts=true")
	}, "job handset orphan"},
	"GET /acknowledge": {func(c crawler) string {
		return c.eachProblem(func(id string) string { return c.get("/acknowledge?id=" + id) })
	}, "job failure"},
	"POST /acknowledge": {func(c crawler) string {
		return c.eachProblem(func(id string) string { return c.post("/acknowledge", url.Values{"id": {id}}) })
	}, "job failure"},
	"GET /socket": {func(c crawler) string {
		return c.socket("view=list") + c.socket("view=problems") + c.socket("view=rows&count=100") +
			c.socket("view=overview") + c.socket("view=waits") + c.socket("view=host&host=open-host") + c.socket("view=jobs") + c.socket("view=queues") +
			c.eachObject(func(_ recipes.Object, query string) string { return c.socket("view=object&" + query) })
	}, "job failure register leader key member"},
}

// startWithCanaries starts a console with objects of every kind. notified returns what it has passed to
// Options.OnProblem.
func startWithCanaries(t *testing.T) (d *deployment, objects []recipes.Object, notified func() string) {
	var mu sync.Mutex
	var texts string
	rules := problems.Defaults()
	for i := range rules {
		rules[i].LongerThan, rules[i].Off = time.Millisecond, rules[i].When == problems.JobLate || rules[i].When == problems.BackendAway
	}
	server := etcdtest.Start(t)
	d = newDeployment(t, server, "canary", Options{Rules: rules, Access: parsePolicy(`
rules:
  - {groups: sre, may: all}
  - {groups: prod, clusters: prod, may: all}
  - {groups: [operators, jobs], may: [see, ask, break, requeue, delete, configure]}
  - {groups: jobs, names: nightly, may: see-values}`),
		OnProblem: func(changes []problems.Change) {
			mu.Lock()
			defer mu.Unlock()
			texts += fmt.Sprint(changes)
		},
	})
	d.client = d.dial(recipes.Owner{Program: "open-program", Host: "open-host", User: "open-user", Label: "open-label", Link: "https://example.com/open-link"})
	d.start()
	crawler{deployment: d, group: "operators"}.get("/") // this role's mirror applies each change; the others start from a copy
	for _, kind := range recipes.Kinds() {
		require.Contains(t, planters, kind, "add a planter with canaries for the new kind")
		planters[kind](t.Context(), d)
	}
	plantForeign(t, server)
	objects = slices.DeleteFunc(must(d.client.Objects(t.Context(), recipes.Filter{})), func(o recipes.Object) bool { return strings.Contains(o.Name, "secret-") })
	objects = append(objects, recipes.Object{Kind: recipes.KindMutex, Name: "broken"})
	crawler{deployment: d, group: "sre"}.post("/acknowledge", url.Values{"id": {d.problems()[0].ID}, "reason": {"open-ack"}})
	eventually(t, "the history should have everything", func() bool {
		return strings.Contains(crawler{deployment: d, group: "sre"}.get("/api/history?acts=true"), "open-ack")
	})
	return d, objects, func() string {
		mu.Lock()
		defer mu.Unlock()
		return texts
	}
}

// plantForeign stores a lock entry with a raw value, as another program would. It derives the key from that of the lock
// "mutex".
func plantForeign(t *testing.T, server *etcdtest.Server) {
	raw := server.Client(t)
	for _, kv := range must(raw.Get(t.Context(), "\x00", clientv3.WithFromKey())).Kvs {
		if strings.Contains(string(kv.Value), "secret-mutex") {
			must(raw.Put(t.Context(), strings.Replace(string(kv.Key), "mutex", "foreign", 1), "secret-foreign", clientv3.WithLease(clientv3.LeaseID(kv.Lease))))
		}
	}
}

// TestRedaction checks that each route shows exactly the canaries that a role may see.
func TestRedaction(t *testing.T) {
	t.Parallel()
	d, objects, notified := startWithCanaries(t)
	for _, route := range d.c.router.Routes() {
		if route.Method != http.MethodHead { // HEAD shares the GET handler
			require.Contains(t, slices.Collect(maps.Keys(probes)), route.Method+" "+route.Path, "add a probe for the new route")
		}
	}
	for group, want := range map[string]string{"sre": secretCanaries, "prod": secretCanaries, "operators": "", "jobs": "job"} {
		t.Run(group, func(t *testing.T) {
			c, all := crawler{d, group, objects}, ""
			for route, p := range probes {
				text := p.read(c)
				all += text
				found, allowed := canariesIn(text, "secret-"), prefixed("secret-", want)
				assert.Subset(t, allowed, found, "%s leaks", route)
				shown := slices.DeleteFunc(prefixed("secret-", p.shows), func(c string) bool { return !slices.Contains(allowed, c) })
				assert.Subset(t, found, shown, "%s hides too much", route)
			}
			assert.Equal(t, fmt.Sprint(prefixed("secret-", want)), fmt.Sprint(canariesIn(all, "secret-")))
			assert.Equal(t, fmt.Sprint(prefixed("open-", openCanaries)), fmt.Sprint(canariesIn(all, "open-")))
			assert.Empty(t, canariesIn(all, "never-"))
		})
	}
	t.Run("filters", func(t *testing.T) { checkFilters(t, d) })
	t.Run("anonymous", func(t *testing.T) { checkAnonymous(t, d, objects) })
	assert.Contains(t, notified(), "nightly")
	assert.Empty(t, canariesIn(notified(), "secret-"), "webhooks have no role")
}

// checkAnonymous restarts the console without authentication, and checks that only ShowValues reveals secrets.
func checkAnonymous(t *testing.T, d *deployment, objects []recipes.Object) {
	d.stoppedAt.Store(nil)
	d.opts.Access = nil
	for _, showValues := range []bool{false, true} {
		d.stop()
		d.opts.ShowValues = showValues
		d.start()
		eventually(t, "the problems should be known", func() bool { return len(d.problems()) > 1 })
		c, all := crawler{d, "sre", objects}, ""
		for route, p := range probes {
			text := p.read(c)
			all += text
			if !showValues {
				assert.Empty(t, canariesIn(text, "secret-"), "%s leaks", route)
			}
		}
		if showValues {
			assert.Equal(t, prefixed("secret-", secretCanaries), canariesIn(all, "secret-"))
		}
		assert.Equal(t, prefixed("open-", openCanaries), canariesIn(all, "open-"))
	}
}

// checkFilters checks that filters give the same result for a correct guess at a secret as for a wrong one.
func checkFilters(t *testing.T, d *deployment) {
	d.stoppedAt.Store(new(time.Now())) // otherwise a chart can gain a point between two requests
	volatile := regexp.MustCompile(`nonce="[^"]*"|[0-9]+`)
	confirmed := map[string]bool{}
	for _, request := range []string{
		"/locks?q=%s", "/api/objects?q=%s", "/api/locks?q=%s", "view=rows&count=100&q=%s", "/api/problems?prefix=api/%s",
		"/api/history?acts=true&prefix=api/%s", "/api/history?acts=true&name=api/%s", "/api/stats?prefix=api/%s",
		"/object?backend=prod&kind=limiter&name=api/%s", "/history?backend=prod&kind=limiter&name=api/%s",
		"/act?do=limit&backend=prod&kind=limiter&name=api/%s", "/object?backend=prod&kind=queue&name=mails&error=%s:+secret-output",
		"/act?do=requeue&backend=prod&kind=queue&name=mails&error=%s:+secret-output",
		"/object?backend=prod&kind=queue&name=mails&q=%s", "view=object&backend=prod&kind=queue&name=mails&q=%s",
	} {
		for _, group := range []string{"operators", "sre"} {
			c := crawler{deployment: d, group: group}
			result := func(guess string) []string {
				read := c.get
				if strings.HasPrefix(request, "view=") {
					read = c.socket
				}
				text := volatile.ReplaceAllString(strings.ReplaceAll(read(fmt.Sprintf(request, guess)), guess, ""), "")
				return slices.Sorted(strings.SplitSeq(text, "<")) // forms order their hidden fields at random
			}
			for _, secret := range prefixed("secret-", "job failure register leader member key handset foreign mutex") {
				wrong := strings.Repeat("z", len(secret))
				if same := slices.Equal(result(secret), result(wrong)); group == "sre" {
					confirmed[secret] = confirmed[secret] || !same
				} else {
					assert.True(t, same, "%s confirms %s", request, secret)
				}
			}
		}
	}
	for _, secret := range prefixed("secret-", "failure key handset foreign") {
		assert.True(t, confirmed[secret], "a role with see-values should find %s", secret)
	}
}

// TestRedactionCoversEveryField fails when a displayed type gets a new text field. Decide in package redact whether the
// field requires see-values, plant a canary in it, and list it here.
func TestRedactionCoversEveryField(t *testing.T) {
	t.Parallel()
	for want, value := range map[string]any{
		"ID Session Kind Part Published Value":           recipes.Entry{},
		"Program Host User Label Link":                   recipes.Owner{},
		"ID Dead LastError":                              recipes.ItemInfo{},
		"Kind Name Part ID Session End Reason":           recipes.HoldRecord{},
		"Do Kind Name Part Before After Reason":          recipes.Act{},
		"Session Outcome Error Output":                   job.Attempt{},
		"Record Control":                                 recipes.JobState{},
		"Record Refused":                                 recipes.LimiterState{},
		"Keys":                                           recipes.OnceState{},
		"ID Rule Severity Backend Engine Kind Name Text": problems.Problem{},
	} {
		var texts []string
		for _, field := range exportedFields(value) {
			kind := field.Type.Kind()
			if kind == reflect.Slice {
				kind = field.Type.Elem().Kind()
			}
			if kind == reflect.String || kind == reflect.Uint8 {
				texts = append(texts, field.Name)
			}
		}
		require.ElementsMatch(t, strings.Fields(want), texts, "%T", value)
	}
}

func exportedFields(v any) (fields []reflect.StructField) {
	for _, f := range reflect.VisibleFields(reflect.TypeOf(v)) {
		if f.IsExported() && len(f.Index) == 1 {
			fields = append(fields, f)
		}
	}
	return fields
}
