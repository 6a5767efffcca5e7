package console

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func pollPay(id, wait string) string {
	return fmt.Sprintf(`{"name": "pay", "ttl": "15m", "id": %q, "wait": %q, "poll": true}`, id, wait)
}

func TestWaiterResumesOnAnyReplica(t *testing.T) {
	for _, request := range []string{pollPay("run", "1h"), `{"name": "pay", "ttl": "15m", "id": "run", "wait": "1h"}`} {
		synctest.Test(t, func(t *testing.T) {
			server := memory.NewServer()
			other := startReplica(t, server, nil)
			hold := other.post("acquire", tryPay)
			var later <-chan reply
			for i := range 10 {
				r := startReplica(t, server, nil)
				proxy, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				require.NotEqual(t, 200, (<-r.beginAcquire(proxy, request)).Status)
				cancel()
				r.stop()
				if i == 0 {
					later = other.beginAcquire(t.Context(), awaitPay)
				}
				time.Sleep(8 * time.Second)
			}
			require.True(t, other.post("release", hold.keyed("")).Released)
			hold = other.post("acquire", request)
			require.Equal(t, []any{200, 900.0, false}, []any{hold.Status, hold.ValidFor, hold.Reused})
			require.True(t, other.post("release", `{"name": "pay", "id": "run"}`).Released)
			require.Equal(t, 200, (<-later).Status)
		})
	}
}

func TestCallerThatHasLeftNeverGetsTheLock(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		unread := r.beginAcquire(t.Context(), pollPay("left", "1h"))
		time.Sleep(time.Second)
		next := r.beginAcquire(t.Context(), awaitPay)
		synctest.Wait()
		r.post("release", hold.keyed(""))
		released := time.Now()
		requireProblem(t, <-unread, 409, "waiting")
		require.Zero(t, time.Since(released), "a caller that is still there must not wait for the end of its poll")
		require.Equal(t, 200, (<-next).Status)
		require.LessOrEqual(t, time.Since(released), 12*time.Second)
	})
}

func TestTimeoutReportsTheWholeWait(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		r.post("acquire", tryPay)
		got := reply{Code: "waiting"}
		for end := time.Now().Add(41 * time.Second); got.Code == "waiting"; {
			got = r.post("acquire", pollPay("run", time.Until(end).String()))
		}
		requireProblem(t, got, 409, "held")
		require.InDelta(t, 41, got.Waited, 0)
		require.Contains(t, got.Detail, "within 41s, because http@127.0.0.1 holds it")
		require.Len(t, r.payEntries(), 1)

		must(r.client.Freeze(t.Context(), "pay", &recipes.FreezeOptions{Reason: "year end"}))
		require.Contains(t, r.post("acquire", pollPay("run", "3s")).Detail, "year end")
		got = r.post("acquire", pollPay("run", "1s"))
		requireProblem(t, got, 423, "frozen")
		require.InDelta(t, 3, got.Waited, 0)
	})
}

func TestLastPollMayHaveNoTimeLeft(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		for _, id := range []string{"first", "second"} {
			requireProblem(t, r.post("acquire", pollPay(id, "1h")), 409, "waiting")
		}
		requireProblem(t, r.post("acquire", pollPay("second", "0s")), 409, "held")
		requireProblem(t, r.post("acquire", pollPay("new", "0s")), 409, "held")
		require.Len(t, r.payEntries(), 2)
		r.post("release", hold.keyed(""))
		synctest.Wait()
		require.Contains(t, must(r.client.Inspect(t.Context(), "pay")).Summary(time.Now()), "about to be acquired by")
		require.Equal(t, 200, r.post("acquire", pollPay("first", "0s")).Status)
	})
}

func TestEarlierRequestsTimeoutSparesTheWaiter(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		const request = `{"name": "pay", "ttl": "15m", "id": "run", "wait": "1m"}`
		r.post("acquire", `{"name": "pay", "ttl": "80s"}`)
		abandoned := r.beginAcquire(t.Context(), request)
		time.Sleep(30 * time.Second)
		require.Equal(t, 200, r.post("acquire", request).Status)
		requireProblem(t, <-abandoned, 409, "held")
	})
}

func TestReleaseByID(t *testing.T) {
	opts := &Options{Access: tokenPolicy("[{users: [ci, ops], names: pay, may: lock}]", "ci", "ops")}
	simulateReplica(t, opts, func(t *testing.T, r replica) {
		release := func(token, id string) []bool {
			got := r.post("release", fmt.Sprintf(`{"name": "pay", "id": %q}`, id), bearer(token)...)
			require.Equal(t, 200, got.Status, got.Detail)
			return []bool{got.Released, got.Withdrawn}
		}
		require.Equal(t, 200, r.post("acquire", pollPay("holder", "1h"), bearer("ci")...).Status)
		waiter := r.beginAcquire(t.Context(), pollPay("waiter", "1h"), bearer("ci")...)
		synctest.Wait()
		require.Equal(t, []bool{false, false}, release("ops", "waiter"), "an ID belongs to its token")
		requireProblem(t, r.post("release", `{"name": "other", "id": "waiter"}`, bearer("ci")...), 403, "denied")

		require.Equal(t, []bool{false, true}, release("ci", "waiter"))
		withdrawn := <-waiter
		requireProblem(t, withdrawn, 410, "lost")
		require.Contains(t, withdrawn.Detail, "withdrawn")
		require.Equal(t, []bool{true, false}, release("ci", "holder"))
		require.Equal(t, []bool{false, false}, release("ci", "holder"))
		require.Empty(t, r.payEntries())
		require.Empty(t, must(r.client.Acts(t.Context())), "callers must not displace the operators' audit entries")
	})
}

func TestPollReportsAnOutageThatALongWaitOutlasts(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		r.post("acquire", `{"name": "pay", "ttl": "30s"}`)
		long := r.beginAcquire(t.Context(), `{"name": "pay", "ttl": "15m", "id": "long", "wait": "1h"}`)
		requireProblem(t, r.post("acquire", pollPay("poll", "1h")), 409, "waiting")
		r.link.StallRequests()
		requireProblem(t, r.post("acquire", pollPay("poll", "1h")), 503, "unavailable")
		time.Sleep(2 * time.Second)
		r.link.Resume()
		require.Equal(t, 200, (<-long).Status)
	})
}
