package console

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestLockAPIIsOffByDefault(t *testing.T) {
	c, _, _ := startSynced(t, &Options{AllowChanges: true})
	off := replica{Console: c, t: t}.post("acquire", tryPay)
	requireProblem(t, off, 404, "not-found")
	require.Contains(t, off.Detail, "--lock-api")
}

func TestLockAPIWithoutTokensServesOnlyLocalPrograms(t *testing.T) {
	simulateReplica(t, &Options{AllowedHosts: []string{"locks.example.com"}}, func(t *testing.T, r replica) {
		for _, headers := range [][]string{
			{"Origin", "https://evil.test"}, {"Origin", "null"}, {"Origin", "http://127.0.0.1:3000"}, {"Sec-Fetch-Site", "same-site"},
			{"X-Forwarded-For", "203.0.113.9"}, {"Forwarded", "for=203.0.113.9"},
		} {
			requireProblem(t, r.post("acquire", tryPay, headers...), 403, "denied")
		}
		request := newAPIRequest(t.Context(), "acquire", tryPay)
		request.RemoteAddr = "10.0.0.9:50000"
		requireProblem(t, r.send(request), 403, "denied")
		for host, status := range map[string]int{"locks.example.com": 403, "10.0.0.1": 403, "rebound.test": 421} {
			request = newAPIRequest(t.Context(), "acquire", tryPay)
			request.Host = host
			requireProblem(t, r.send(request), status, "denied")
		}
		require.Empty(t, r.payEntries())
		require.Equal(t, 200, r.post("acquire", tryPay, "Sec-Fetch-Mode", "cors").Status, "as fetch in Node.js sends it")
	})
}

func TestLockAPIPermissions(t *testing.T) {
	policy := tokenPolicy(`[{users: admin, may: all}, {users: ci, names: pay, may: [all, lock]}, {users: web, names: pay, may: take},
		{users: other, names: other/, may: [lock, take]}]`, "admin", "coded", "ci", "web", "other")
	policy.Rules = append(policy.Rules, access.Rule{Users: []string{"coded"}, May: access.Verbs()})
	opts := &Options{Access: policy, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}}
	simulateReplica(t, opts, func(t *testing.T, r replica) {
		must(ratelimit.Set(t.Context(), r.client, "pay", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))
		hold := r.post("acquire", tryPay, append(bearer("ci"), "X-Forwarded-For", "1.1.1.1, 203.0.113.9")...)
		require.Equal(t, recipes.Owner{Program: "ci", User: "ci", Host: "203.0.113.9"}, r.payEntries()[0].Owner)
		for _, test := range [][3]string{
			{"acquire", `{"name": "pay", "ttl": "1m", "wait": "1s"}`, "ci"}, {"renew", hold.keyed(`, "ttl": "1m"`), "ci"},
			{"release", hold.keyed(""), "ci"}, {"take", `{"name": "pay", "key": "tenant"}`, "web"},
		} {
			operation, body, allowed := test[0], test[1], test[2]
			for _, headers := range [][]string{nil, bearer("wrong"), {"X-Forwarded-User", allowed}} {
				requireProblem(t, r.post(operation, body, headers...), 401, "denied")
			}
			for _, token := range policy.Tokens {
				if token.Name != allowed {
					requireProblem(t, r.post(operation, body, bearer(token.Name)...), 403, "denied")
				}
			}
			requireProblem(t, r.post(operation, body, append(bearer(allowed), "Origin", "https://evil.test")...), 403, "denied")
			require.Contains(t, []string{"", "held"}, r.post(operation, body, bearer(allowed)...).Code)
		}
	})
}

func TestRevocationEndsAWait(t *testing.T) {
	simulateReplica(t, &Options{Access: tokenPolicy("[{users: ci, may: lock}]", "ci")}, func(t *testing.T, r replica) {
		r.post("acquire", tryPay, bearer("ci")...)
		waiter := r.beginAcquire(t.Context(), awaitPay, bearer("ci")...)
		time.Sleep(time.Minute)
		require.NoError(t, r.SetAccess(tokenPolicy("[{users: ci, may: all}]", "ci")))
		revoked := time.Now()
		requireProblem(t, <-waiter, 403, "denied")
		require.LessOrEqual(t, time.Since(revoked), 3*time.Second)
		synctest.Wait()
		require.Len(t, r.payEntries(), 1)
	})
}

func TestKeyCannotDrainAnotherLimiter(t *testing.T) {
	opts := &Options{Access: tokenPolicy("[{users: web, names: api, may: take}, {users: ops, names: api/admin, may: take}]", "web", "ops")}
	simulateReplica(t, opts, func(t *testing.T, r replica) {
		for _, name := range []string{"api", "api/admin"} {
			must(ratelimit.Set(t.Context(), r.client, name, ratelimit.Config{Rate: ratelimit.Rate{Tokens: 1, Per: time.Hour}, Burst: 3}))
		}
		require.Equal(t, 200, r.post("take", `{"name": "api/admin"}`, bearer("ops")...).Status)
		for _, keys := range [][2]string{{`"admin"`, `null`}, {`"admin/ann"`, `"ann"`}} {
			require.Equal(t, 200, r.post("take", `{"name": "api", "tokens": 3, "key": `+keys[0]+`}`, bearer("web")...).Status)
			require.Equal(t, 200, r.post("take", `{"name": "api/admin", "tokens": 2, "key": `+keys[1]+`}`, bearer("ops")...).Status)
		}
	})
}

func TestLimiterKeysHaveASizeLimit(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		must(ratelimit.Set(t.Context(), r.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))
		longest := strings.Repeat("é", 512)
		require.Equal(t, 200, r.post("take", `{"name": "api", "key": "`+longest+`"}`).Status)
		refused := r.post("take", `{"name": "api", "key": "x`+longest+`"}`)
		requireProblem(t, refused, 400, "invalid")
		require.Equal(t, `The field "key" is 1025 bytes long; the maximum is 1024.`, refused.Detail)
	})
}

func TestTokensReachOnlyTheirOwnHolds(t *testing.T) {
	const byID, poll = `{"name": "pay", "id": "run"}`, `{"name": "pay", "id": "run", "ttl": "1m", "wait": "1h", "poll": true}`
	synctest.Test(t, func(t *testing.T) {
		server, opts := memory.NewServer(), &Options{Access: tokenPolicy("[{users: [ci, web], may: lock}]", "ci", "web")}
		first, second := startReplica(t, server, opts), startReplica(t, server, opts)
		hold := first.post("acquire", `{"name": "pay", "id": "run", "ttl": "1m"}`, bearer("ci")...)
		first.stop()
		expires := second.payEntries()[0].Expires()
		for operation, fields := range map[string]string{"renew": `, "ttl": "1h"`, "release": ""} {
			refused := second.post(operation, hold.keyed(fields), bearer("web")...)
			requireProblem(t, refused, 403, "denied")
			require.Contains(t, refused.Detail, "belongs to another owner")
		}
		require.False(t, second.post("release", byID, bearer("web")...).Released)
		require.Equal(t, expires, second.payEntries()[0].Expires())

		requireProblem(t, second.post("acquire", poll, bearer("web")...), 409, "waiting")
		require.Equal(t, 200, second.post("renew", hold.keyed(`, "ttl": "1h"`), bearer("ci")...).Status)
		require.True(t, second.post("release", hold.keyed(""), bearer("ci")...).Released)
		require.False(t, second.post("release", byID, bearer("ci")...).Withdrawn)
		require.True(t, second.post("release", byID, bearer("web")...).Withdrawn)
	})
}

// Other clients choose their IDs freely, and a process can have a token's name as its program and user.
func TestTokensCannotReachOtherClientsByID(t *testing.T) {
	const byID, poll = `{"name": "pay", "id": "run"}`, `{"name": "pay", "id": "run", "ttl": "1m", "wait": "1h", "poll": true}`
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		r, anonymous := startReplica(t, server, &Options{Access: tokenPolicy("[{users: ci, may: lock}]", "ci")}), startReplica(t, server, nil)
		requireRefused := func() {
			t.Helper()
			requireProblem(t, r.post("acquire", poll, bearer("ci")...), 403, "denied")
			requireProblem(t, r.post("release", byID, bearer("ci")...), 403, "denied")
		}
		for _, owner := range []recipes.Owner{{Program: "ci", User: "ci", PID: 7}, {Program: "ci"}, {User: "ci"}} {
			hold := must(r.client.AcquireDetached(t.Context(), "pay", time.Hour, &recipes.DetachedOptions{ID: "ci:run", Owner: owner}))
			requireRefused()
			require.True(t, anonymous.post("release", reply{Key: hold.Key.String()}.keyed("")).Released)
		}
		anonymous.post("acquire", tryPay)
		requireProblem(t, anonymous.post("acquire", strings.Replace(poll, "run", "ci:run", 1)), 409, "waiting")
		requireRefused()
		require.Len(t, r.payEntries(), 2)
	})
}

func TestTokenResumesAndCancelsItsFrozenWait(t *testing.T) {
	simulateReplica(t, &Options{Access: tokenPolicy("[{users: ci, may: lock}]", "ci")}, func(t *testing.T, r replica) {
		must(r.client.Freeze(t.Context(), "pay", &recipes.FreezeOptions{Reason: "audit"}))
		for range 2 {
			requireProblem(t, r.post("acquire", `{"name": "pay", "id": "run", "ttl": "1m", "wait": "1h", "poll": true}`, bearer("ci")...), 409, "waiting")
		}
		require.True(t, r.post("release", `{"name": "pay", "id": "run"}`, bearer("ci")...).Withdrawn)
	})
}
