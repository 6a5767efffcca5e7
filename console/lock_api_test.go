package console

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

const (
	tryPay   = `{"name": "pay", "ttl": "1h"}`
	awaitPay = `{"name": "pay", "ttl": "30s", "wait": "20m"}`
)

// simulateReplica runs f in simulated time.
func simulateReplica(t *testing.T, opts *Options, f func(*testing.T, replica)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, startReplica(t, memory.NewServer(), opts)) })
}

func TestAnyReplicaRenewsAndReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		first, second := startReplica(t, server, nil), startReplica(t, server, nil)
		hold := first.post("acquire", `{"name": "pay", "ttl": "30s", "label": "run 7"}`)
		require.InDelta(t, 30, hold.ValidFor, 0)
		first.stop()
		requireProblem(t, first.post("renew", hold.keyed(`, "ttl": "1m"`)), 503, "unavailable")

		time.Sleep(29 * time.Second)
		renewed := second.post("renew", hold.keyed(`, "ttl": "1m"`))
		require.Equal(t, []any{hold.Key, hold.Token, 60.0}, []any{renewed.Key, renewed.Token, renewed.ValidFor})
		time.Sleep(59 * time.Second)
		held := second.post("acquire", tryPay)
		requireProblem(t, held, 409, "held")
		require.Equal(t, "http@127.0.0.1 (run 7)", held.Holder)
		require.True(t, second.post("release", hold.keyed("")).Released)

		next := second.post("acquire", tryPay)
		require.Greater(t, must(strconv.Atoi(next.Token)), must(strconv.Atoi(hold.Token)))
		again := second.post("release", hold.keyed(""))
		require.Equal(t, []any{200, false}, []any{again.Status, again.Released})
		requireProblem(t, second.post("renew", hold.keyed(`, "ttl": "1m"`)), 410, "lost")
		require.Len(t, second.payEntries(), 1)
	})
}

func TestValidityCoversTheWait(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		for _, blocked := range []time.Duration{time.Second, 15 * time.Minute} {
			r.post("acquire", fmt.Sprintf(`{"name": "pay", "ttl": %q}`, blocked))
			sent := time.Now()
			hold := r.post("acquire", awaitPay)
			deadline := sent.Add(time.Duration(hold.ValidFor * float64(time.Second)))
			require.InDelta(t, 29, time.Until(deadline).Seconds(), 1)
			time.Sleep(time.Until(deadline))
			require.Len(t, r.payEntries(), 1, "the hold ended before its deadline")
			time.Sleep(2 * time.Second)
			require.Empty(t, r.payEntries())
		}
	})
}

func TestWaitersAreServedInOrderUnlessTheyLeave(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		requireProblem(t, r.post("acquire", `{"name": "pay", "ttl": "1m", "wait": "90s"}`), 409, "held")
		requireProblem(t, r.post("acquire", `{"name": "pay", "ttl": "1m", "wait": "1ns"}`), 409, "held")
		leaving, disconnect := context.WithCancel(t.Context())
		var waiters []<-chan reply
		for _, ctx := range []context.Context{t.Context(), leaving, t.Context(), t.Context()} {
			waiters = append(waiters, r.beginAcquire(ctx, awaitPay))
			synctest.Wait()
		}
		disconnect()
		<-waiters[1]
		synctest.Wait()
		require.Len(t, r.payEntries(), 4)
		require.NoError(t, r.client.Break(t.Context(), "pay", r.payEntries()[3], "not today"))
		evicted := <-waiters[3]
		requireProblem(t, evicted, 410, "lost")
		require.Contains(t, evicted.Detail, "not today")

		for _, waiter := range []<-chan reply{waiters[0], waiters[2]} {
			require.True(t, r.post("release", hold.keyed("")).Released)
			hold = <-waiter
			require.Equal(t, hold.Token, fmt.Sprint(r.payEntries()[0].Token))
		}
		last := r.beginAcquire(t.Context(), awaitPay)
		synctest.Wait()
		r.stop()
		requireProblem(t, <-last, 503, "unavailable")
		require.Len(t, r.payEntries(), 1)
	})
}

func TestRetryWithIDGetsTheSameHold(t *testing.T) {
	opts := &Options{Access: tokenPolicy("[{users: [ci, ops], may: lock}]", "ci", "ops")}
	simulateReplica(t, opts, func(t *testing.T, r replica) {
		const request = `{"name": "pay", "ttl": "30s", "wait": "20m", "id": 7}`
		r.post("acquire", `{"name": "pay", "ttl": "1m"}`, bearer("ops")...)
		lost := r.beginAcquire(t.Context(), request, bearer("ci")...)
		synctest.Wait()
		retried := r.post("acquire", request, bearer("ci")...)
		first := <-lost
		require.Equal(t, []any{first.Key, !first.Reused}, []any{retried.Key, retried.Reused})

		require.Equal(t, retried.Key, r.post("acquire", tryPay, append(bearer("ci"), "Idempotency-Key", `"7"`)...).Key)
		requireProblem(t, r.post("acquire", tryPay, append(bearer("ops"), "Idempotency-Key", "7")...), 409, "held")
		require.Len(t, r.payEntries(), 1)
	})
}

func TestLockAPIHonorsFreezesAndReportsOutages(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		must(r.client.Freeze(t.Context(), "pay", &recipes.FreezeOptions{Reason: "year end", Until: time.Now().Add(10 * time.Minute)}))
		requireProblem(t, r.post("acquire", tryPay), 423, "frozen")
		frozen := r.post("acquire", `{"name": "pay", "ttl": "30s", "wait": "1m"}`)
		requireProblem(t, frozen, 423, "frozen")
		require.Contains(t, frozen.Detail, "year end")
		hold := r.post("acquire", `{"name": "pay", "ttl": "1h", "wait": "20m"}`)
		require.Equal(t, 200, hold.Status)
		must(ratelimit.Set(t.Context(), r.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))

		r.link.StallRequests()
		for operation, body := range map[string]string{
			"acquire": `{"name": "other", "ttl": "30s"}`, "renew": hold.keyed(`, "ttl": "1m"`), "take": `{"name": "api"}`, "release": hold.keyed(""),
		} {
			start := time.Now()
			requireProblem(t, r.post(operation, body), 503, "unavailable")
			require.LessOrEqual(t, time.Since(start), 10*time.Second, operation)
		}
		r.link.Resume()
		require.Equal(t, 200, r.post("release", hold.keyed("")).Status)
		require.Empty(t, r.payEntries())
	})
}

func TestShutdownAnswersWaitersDuringAnOutage(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		r.post("acquire", tryPay)
		waiter := r.beginAcquire(t.Context(), awaitPay)
		synctest.Wait()
		r.link.StallRequests()
		start := time.Now()
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(r.stop)
		requireProblem(t, <-waiter, 503, "unavailable")
		require.Zero(t, time.Since(start))
	})
}

func TestTake(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		requireProblem(t, r.post("take", `{"name": "api"}`), 404, "not-found")
		must(ratelimit.Set(t.Context(), r.client, "api", ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Minute}, Burst: 3}))
		require.Equal(t, 1, r.post("take", `{"name": "api", "key": 7, "tokens": 2}`).Remaining)
		refused := r.post("take", `{"name": "api", "key": "7", "tokens": 2}`)
		requireProblem(t, refused, 429, "rate-limited")
		require.InDelta(t, 60, refused.RetryAfter, 1)
		require.InDelta(t, 60, must(strconv.Atoi(refused.Header.Get("Retry-After"))), 1)
		require.Equal(t, 200, r.post("take", `{"name": "api", "key": "8", "tokens": 3}`).Status)
		require.Equal(t, "tokens", r.post("take", `{"name": "api", "tokens": 4}`).Field)

		for i := range 1001 { // more than stay open
			name := "other-" + strconv.Itoa(i)
			must(ratelimit.Set(t.Context(), r.client, name, ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Minute}}))
			time.Sleep(time.Microsecond)
			require.Equal(t, 200, r.post("take", `{"name": "`+name+`"}`).Status)
		}
		requireProblem(t, r.post("take", `{"name": "api", "key": "7", "tokens": 2}`), 429, "rate-limited")
		time.Sleep(time.Duration(refused.RetryAfter * float64(time.Second)))
		require.Equal(t, 200, r.post("take", `{"name": "api", "key": "7", "tokens": 2}`).Status)
	})
}

func TestWaitersAreLimitedPerToken(t *testing.T) {
	opts := &Options{Access: tokenPolicy("[{users: [ci, ops], may: lock}]", "ci", "ops")}
	simulateReplica(t, opts, func(t *testing.T, r replica) {
		const brief = `{"name": "pay", "ttl": "30s", "wait": "10ms"}`
		r.post("acquire", tryPay, bearer("ci")...)
		ctx, disconnect := context.WithCancel(t.Context())
		for range 2000 {
			go r.ServeHTTP(httptest.NewRecorder(), newAPIRequest(ctx, "acquire", awaitPay, bearer("ci")...))
		}
		synctest.Wait()
		requireProblem(t, r.post("acquire", brief, bearer("ci")...), 429, "too-many-waiters")
		requireProblem(t, r.post("acquire", brief, bearer("ops")...), 409, "held")
		disconnect()
		synctest.Wait()
		requireProblem(t, r.post("acquire", brief, bearer("ci")...), 409, "held")
	})
}

func TestLockAPIExplainsBadInput(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		const start = `{"name": "pay", "ttl": "30s", `
		for _, test := range [][3]string{
			{"acquire", ``, "must be a JSON object"},
			{"acquire", `name=pay&ttl=30s`, "must be a JSON object"},
			{"acquire", `{'name': 'pay'}`, "not valid JSON"},
			{"acquire", start + `}`, "not valid JSON"},
			{"acquire", `{"name": "pay", "ttl": "30s"`, "not valid JSON"},
			{"acquire", tryPay + tryPay, "a single JSON object"},
			{"acquire", "{\"name\": \"p\xe4y\"}", "not valid UTF-8"},
			{"acquire", `{"ttl": "30s"}`, `"name" is required`},
			{"acquire", `{"name": " ", "ttl": "30s"}`, `"name" is empty`},
			{"acquire", `{"name": ["a"], "ttl": "30s"}`, `"name" must be a string`},
			{"acquire", `{"name": "a\n", "ttl": "30s"}`, `"name" contains a control character`},
			{"acquire", `{"name": "pay"}`, `"ttl" is required`},
			{"acquire", `{"name": "pay", "ttl": 30000}`, `"ttl" must be a string with a unit`},
			{"acquire", `{"name": "pay", "ttl": "30"}`, `add a unit`},
			{"acquire", `{"name": "pay", "ttl": "31d"}`, `"ttl" must be from 1 second to 30 days`},
			{"acquire", start + `"wait": "-1s"}`, `"wait" must be from 0 to 1 hour`},
			{"acquire", start + `"wait": "61m"}`, `"wait" must be from 0 to 1 hour`},
			{"acquire", start + `"timeout": "1m"}`, `"timeout" is unknown`},
			{"acquire", start + `"name": "other"}`, `"name" appears twice`},
			{"acquire", start + `"id": ""}`, `"id" is empty`},
			{"acquire", start + `"id": "` + strings.Repeat("x", 129) + `"}`, `the maximum is 128`},
			{"acquire", start + `"link": "javascript:alert(1)"}`, `"link"`},
			{"acquire", start + `"backend": "test"}`, `"backend" must be "prod"`},
			{"acquire?wait=1m", tryPay, `"wait" belongs in the JSON body`},
			{"renew", `{"key": "8192", "ttl": "30s"}`, `is not the "key" from a response`},
			{"release", `{"key": null}`, `"key" is required`},
			{"release", `{"name": "pay"}`, `"id" is required`},
			{"release", `{"id": "run"}`, `"name" is required`},
			{"release", `{"key": "8192", "id": "run"}`, `"key" cannot be combined`},
			{"acquire", start + `"wait": "1m", "poll": true}`, `"poll" requires an "id"`},
			{"acquire", start + `"id": "run", "poll": true}`, `"poll" requires a "wait"`},
			{"acquire", start + `"id": "run", "wait": "1m", "poll": "2s"}`, `"poll" must be true or false`},
			{"acquire", start + `"id": "a\n"}`, `"id" contains a control character.`},
			{"take", `{"name": "api", "key": ""}`, `"key" is empty`},
			{"take", `{"name": "api", "tokens": 0}`, `"tokens" must be a whole number`},
			{"take", `{"name": "api", "tokens": 1.5}`, `"tokens" must be a whole number`},
		} {
			got := r.post(test[0], test[1])
			requireProblem(t, got, 400, "invalid")
			require.Contains(t, got.Detail, test[2])
		}
		requireProblem(t, r.post("acquire", start+strings.Repeat(" ", 16<<10)+`"id": "1"}`), 413, "invalid")
		require.Empty(t, must(r.client.Objects(t.Context(), recipes.Filter{})))

		require.Equal(t, 200, r.post("acquire?trace=1", "\uFEFF"+`{"name": "pay", "ttl": "1 minute", "wait": 0, "id": null}`+"\r\n").Status)
		elsewhere := must(r.client.AcquireDetached(t.Context(), "other", time.Minute, &recipes.DetachedOptions{Backend: "memory://test"}))
		must(r.client.ReleaseDetached(t.Context(), elsewhere.Key))
		require.Contains(t, r.post("release", reply{Key: elsewhere.Key.String()}.keyed("")).Detail, "another backend URL")

		for target, status := range map[string]int{"acquire": 405, "locks/pay": 404, "openapi.json": 200} {
			w := httptest.NewRecorder()
			r.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/"+target, nil))
			require.Equal(t, status, w.Code, target)
		}
	})
}

func TestLockAPISelectsABackend(t *testing.T) {
	var backends []Backend
	for _, name := range []string{"prod", "test"} {
		server := memory.NewServer()
		client := must(memory.Open(server, nil))
		t.Cleanup(func() { client.Close() })
		backends = append(backends, Backend{Name: name, Client: client, LockAPI: func(context.Context) (*recipes.Client, error) { return memory.Open(server, nil) }})
	}
	r := replica{t: t, Console: must(New(backends, &Options{Access: tokenPolicy("[{users: ci, clusters: test, may: lock}]", "ci")}))}
	runConsole(t, r.Console)
	require.Equal(t, "backend", r.post("acquire", tryPay, bearer("ci")...).Field)
	requireProblem(t, r.post("acquire", `{"name": "pay", "ttl": "1h", "backend": "prod"}`, bearer("ci")...), 403, "denied")
	require.Equal(t, 200, r.post("acquire", `{"name": "pay", "ttl": "1h", "backend": "test"}`, bearer("ci")...).Status)
	for i, b := range backends {
		require.Len(t, must(b.Client.(*recipes.Client).Inspect(t.Context(), "pay")).Entries, i)
	}
}
