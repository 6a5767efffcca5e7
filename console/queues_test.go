package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// queueRoles returns options with roles that differ in what they may do with the queue "mails".
func queueRoles() *Options {
	return &Options{TrustedProxies: loopback, Access: parsePolicy(`
rules:
  - {groups: sre, may: all}
  - {groups: support, may: [see, requeue]}
  - {groups: billing, names: billing/, may: [see, see-values]}`)}
}

// getAs returns the status and the body of a page for a member of a group.
func (s fixture) getAs(group, path string) (int, string) {
	response, page := fetch(s.t, http.MethodGet, s.url+path, userHeader("ann", group))
	return response.code, page
}

// waitForTextAs waits until a page contains all of the texts for a member of a group, and returns its markup.
func (s fixture) waitForTextAs(group, path string, texts ...string) (page string) {
	s.t.Helper()
	for _, text := range texts {
		eventually(s.t, path+" should contain "+text, func() bool {
			_, page = s.getAs(group, path)
			return strings.Contains(textOf(page), text)
		})
	}
	return page
}

func openQueue(client *recipes.Client, name string) *recipes.Queue[string] {
	return must(recipes.NewQueue[string](client, name, &recipes.QueueOptions{MaxAttempts: 1}))
}

// useKeys requests two tokens for each key from a limiter that admits one.
func useKeys(t *testing.T, client *recipes.Client, name string, keys ...string) {
	config := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 1}
	limiter := must(ratelimit.New(client, name, &ratelimit.Options{Config: config, Timeout: testwait.Timeout}))
	for _, key := range keys {
		must(limiter.Allow(t.Context(), key))
		must(limiter.Allow(t.Context(), key))
	}
	require.NoError(t, limiter.Close(t.Context()))
}

func flowNames(page string) (names []string) {
	for _, match := range regexp.MustCompile(`class="wrap"><a [^>]*><bdi>([^<]*)`).FindAllStringSubmatch(page, -1) {
		names = append(names, match[1])
	}
	return names
}

func TestQueuesSection(t *testing.T) {
	t.Parallel()
	var offset atomic.Int64
	opts := queueRoles()
	opts.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	ctx, s := t.Context(), newFixture(t, opts)
	s.waitForTextAs("sre", "/queues", "No queues.", "No limiters.")

	must(openQueue(s.client, "archive").Put(ctx, "x", &recipes.PutOptions{Delay: time.Hour}))
	must(openQueue(s.client, "billing/invoices").Put(ctx, "x", nil))
	addDeadLetter(t, openQueue(s.client, "mails"), "m1", "x", recipes.Failure{Error: "no host"})
	useKeys(t, s.client, "api", "ann@example.com", "bob@example.com")
	s.waitForObject(recipes.KindLimiter, "api", func(o recipes.Object) bool {
		trend := s.c.model.Object("mem", o).Activity.Trend
		return trend != nil && trend.Recent(opts.Now()).Outcomes == live.Outcomes{Succeeded: 2, Failed: 2}
	})
	offset.Store(int64(10 * time.Second)) // rates need a few seconds of observation
	must(openQueue(s.client, "archive").Put(ctx, "x", &recipes.PutOptions{Delay: time.Hour}))

	page := s.waitForTextAs("sre", "/queues", "archive 0 2 0 0", "mails dead-letters 0 0 0 1", "billing/invoices no workers 1 0 0 0", "api rejecting", "per key (2 keys)")
	require.Equal(t, []string{"mails", "billing/invoices", "archive", "api"}, flowNames(page), "urgent rows come first, and keys have no rows")
	page = s.waitForTextAs("support", "/queues", "api rejecting", "per key")
	require.NotContains(t, page, "2 keys")
	require.NotContains(t, page, "example.com")
	require.Equal(t, []string{"billing/invoices"}, flowNames(s.waitForTextAs("billing", "/queues", "billing/invoices", "No limiters.")))
	s.waitForTextAs("sre", "/object?backend=mem&kind=limiter&name=api/ann@example.com", "all keys together, on the page of api")
	s.waitForTextAs("sre", "/object?backend=mem&kind=limiter&name=api", "Tokens per second so far", "The rates include all keys")
}

func TestQueuesSectionIsLiveAndBounded(t *testing.T) {
	t.Parallel()
	_, url, store := startSynced(t, nil, generate(203, func(i int) driver.Event {
		return putValue(driver.SpaceRate, fmt.Sprint("api-", i), uint64(i+1), limiterRecord(5, 0), appOn("a"))
	})...)
	viewer := subscribe(t, url, "view=queues")
	waitFor := func(text string) {
		viewer.readUntil(func() bool { return strings.Contains(textOf(viewer.parts["panel"]), text) })
	}
	waitFor("3 more limiters are not shown")
	store.emit(t, putItem("1", 500, "", appOn("a")))
	waitFor("no workers 1 0 0 0")
	store.emit(t, connectionLost("connection refused"))
	waitFor("mail stale")
	require.Contains(t, textOf(viewer.parts["panel"]), "none unknown")
}

// TestThroughputCountsOutcomes checks that the stores that report how claims end yield exact counts.
func TestThroughputCountsOutcomes(t *testing.T) {
	t.Parallel()
	for name, dial := range map[string]func(*testing.T) *recipes.Client{
		"etcd": func(t *testing.T) *recipes.Client {
			return dialEtcd(t, "etcd://"+etcdtest.Start(t).Addr()+"/trend", nil)
		},
		"sqlite": func(t *testing.T) *recipes.Client {
			client := must(sqlite.Dial(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "locks.db"), nil))
			t.Cleanup(func() { client.Close() })
			return client
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, client := t.Context(), dial(t)
			q, c := openQueue(client, "mails"), must(New([]Backend{{Name: "b", Client: client}}, nil))
			must(q.Put(ctx, "x", &recipes.PutOptions{Delay: time.Hour}))
			runConsole(t, c)
			awaitLive(t, c)
			trend := c.model.Object("b", recipes.Object{Kind: recipes.KindQueue, Name: "mails"}).Activity.Trend
			eventually(t, "the backend should report outcomes", func() bool { return !trend.Estimated() })
			for range 20 {
				require.NoError(t, q.Remove(ctx, must(q.Put(ctx, "removed", nil))))
				must(q.Put(ctx, "completed", nil))
				require.NoError(t, must(q.Take(ctx)).Ack(ctx))
			}
			addDeadLetter(t, q, "last", "failed", recipes.Failure{Error: "no host"})
			var total live.Outcomes
			eventually(t, "the failure should be counted", func() bool {
				total = live.Outcomes{}
				for _, i := range trend.Intervals(live.Hour, time.Now()) {
					total.Succeeded, total.Failed = total.Succeeded+i.Succeeded, total.Failed+i.Failed
				}
				return total.Failed > 0
			})
			require.Equal(t, live.Outcomes{Succeeded: 20, Failed: 1}, total)
		})
	}
}

func TestPreviews(t *testing.T) {
	t.Parallel()
	s := newFixture(t, queueRoles())
	q := openQueue(s.client, "mails")
	must(q.Put(t.Context(), "to \u202eann", &recipes.PutOptions{ID: "a&b"}))
	must(q.Put(t.Context(), strings.Repeat("x", 50_000), &recipes.PutOptions{ID: "long"}))
	const path, queuePage = "/previews?backend=mem&name=mails", "/object?backend=mem&kind=queue&name=mails"

	found := getJSON[struct{ Items []itemPreview }](t, s.url+path+"&id=a%26b&id=long&id=none", userHeader("ann", "sre"))
	require.Equal(t, []itemPreview{{"a&b", `"to \u202eann"`}, {"long", `"` + strings.Repeat("x", 198) + "…"}, {"none", ""}}, found.Items)
	page := s.waitForTextAs("sre", queuePage, "long")
	require.Equal(t, path, findAttr(t, page, `data-previews="([^"]*)"`))
	require.NotContains(t, page, "xxxx", "shared markup must not contain values")
	require.Contains(t, s.waitForTextAs("support", queuePage, "long"), `data-previews=""`)

	for _, test := range []struct {
		group, path string
		want        int
	}{
		{"support", path + "&id=long", http.StatusForbidden},
		{"billing", path + "&id=long", http.StatusForbidden},
		{"sre", path, http.StatusBadRequest},
		{"sre", path + "&item=long", http.StatusBadRequest},
		{"sre", path + strings.Repeat("&id=long", maxPreviews+1), http.StatusBadRequest},
		{"sre", "/previews?backend=none&name=mails&id=long", http.StatusNotFound},
	} {
		code, body := s.getAs(test.group, test.path)
		require.Equal(t, test.want, code, test.path)
		require.NotContains(t, body, "xxxx")
	}
	response, _ := get(t, newFixture(t, nil).url+path+"&id=long")
	require.Equal(t, http.StatusForbidden, response.code, "a read-only console hides values")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	previews, err := readPreviews(ctx, nil, []string{"long"}, make(chan struct{}))
	require.Empty(t, previews)
	require.ErrorIs(t, err, context.Canceled, "a request must not wait for a slot beyond its deadline")
}

func TestItemPageOffersActions(t *testing.T) {
	t.Parallel()
	s := newFixture(t, queueRoles())
	q := openQueue(s.client, "mails")
	addDeadLetter(t, q, "a/1", "the value", recipes.Failure{Error: "no host"})
	addDeadLetter(t, q, "other", "the value", recipes.Failure{Error: "no host"})
	const path = "/item?backend=mem&name=mails&id=a%2F1"
	require.Contains(t, s.waitForTextAs("sre", path, "Requeue…"), "do=delete")

	page := s.waitForTextAs("support", path, "State dead", "Delete: This requires the “delete” permission")
	require.NotContains(t, page, "do=delete")
	require.NotContains(t, page, "no host")
	form := must(url.Parse(findAttr(t, page, `href="(/act\?do=requeue[^"]*)"`))).Query()
	response, body := s.postForm("/act", setPairs(form, []string{"reason", "fixed"}), "X-Forwarded-User", "ann", "X-Forwarded-Groups", "support")
	require.Equal(t, http.StatusSeeOther, response.code, body)
	require.Len(t, must(q.DeadLetters(t.Context())), 1)
	require.NotContains(t, s.waitForTextAs("sre", path, "State ready", "Delete…"), "Requeue…")
	must(q.Take(t.Context()))
	require.NotContains(t, s.waitForTextAs("sre", path, "State taken", "cannot be deleted"), "/act?")
}

// TestDeadLetterReasonReachesOnlyThoseWhoMaySeeIt checks pages, the API and notifications in each mode.
func TestDeadLetterReasonReachesOnlyThoseWhoMaySeeIt(t *testing.T) {
	t.Parallel()
	const reason, hidden = "3 dead letters; most common reason (2 of 3): exit code 1: no route to …", "3 dead letters; reason: attempt 1 failed"
	for name, test := range map[string]struct {
		opts  *Options
		group string
		shown string
	}{
		"read-only":     {&Options{}, "", hidden},
		"allow changes": {&Options{AllowChanges: true}, "", reason},
		"show values":   {&Options{ShowValues: true}, "", reason},
		"see-values":    {queueRoles(), "sre", reason},
		"see":           {queueRoles(), "support", hidden},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var notified string
			test.opts.OnProblemUpdate = func(all []problems.Problem) {
				mu.Lock()
				defer mu.Unlock()
				notified += fmt.Sprint(all)
			}
			test.opts.OnProblem = func(all []problems.Change) { test.opts.OnProblemUpdate([]problems.Problem{all[0].Problem}) }
			s := newFixture(t, test.opts)
			for i, output := range []string{"no route to 10.0.0.7", "no route to 10.0.0.8", "disk full"} {
				addDeadLetter(t, openQueue(s.client, "mails"), fmt.Sprint(i), "x", recipes.Failure{Error: "exit code 1", Output: output})
			}
			for _, path := range []string{"/problems", "/api/problems"} {
				page := s.waitForTextAs(test.group, path, test.shown)
				require.Equal(t, test.shown == reason, strings.Contains(page, "no route"), path)
			}
			eventually(t, "the notification should have the reason", func() bool {
				mu.Lock()
				defer mu.Unlock()
				return strings.Contains(notified, hidden)
			})
			mu.Lock()
			defer mu.Unlock()
			require.NotContains(t, notified, "exit code")
			require.Equal(t, reason, s.c.WithErrors(s.c.alerts.Assess().Problems[0]).Text)
		})
	}
}
