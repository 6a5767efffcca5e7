package console

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/zk"
)

// A lossCause has the fields that explain a loss.
type lossCause struct{ Reason, By, Why string }

// renewLost renews a hold that has ended.
func (r replica) renewLost(hold reply, headers ...string) (cause lossCause) {
	r.t.Helper()
	w := httptest.NewRecorder()
	r.ServeHTTP(w, newAPIRequest(r.t.Context(), "renew", hold.keyed(`, "ttl": "1m"`), headers...))
	require.Equal(r.t, 410, w.Code, w.Body.String())
	require.NoError(r.t, checkAgainstSpec("renew", w))
	require.NoError(r.t, json.Unmarshal(w.Body.Bytes(), &cause))
	return cause
}

// reportEnd acts as the watch of a store that reports how holds end, which the memory store does not.
func (r replica) reportEnd(hold reply, record recipes.HoldRecord) {
	record.Kind, record.Name, record.ID = recipes.KindLock, hold.Name, must(recipes.ParseHoldKey(hold.Key)).EntryID()
	record.Ended.At = time.Now()
	r.lockAPI.ApplyHold("prod", record)
}

func TestLostNamesOnlyAKnownCause(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		expiry := func(d time.Duration) string { return recipes.ReasonDetached + time.Now().Add(d).Format(time.RFC3339) }
		for _, test := range []struct {
			record recipes.HoldRecord
			want   lossCause
		}{
			{recipes.HoldRecord{End: recipes.EndUnknown}, lossCause{}},
			{recipes.HoldRecord{End: recipes.EndSession, Reason: expiry(time.Hour)}, lossCause{}},
			{recipes.HoldRecord{End: recipes.EndSession, Reason: expiry(0)}, lossCause{Reason: "expired"}},
			{recipes.HoldRecord{End: recipes.EndReleased, Reason: expiry(0)}, lossCause{Reason: "released"}},
			{recipes.HoldRecord{End: recipes.EndBroken, Reason: "stuck"}, lossCause{Reason: "broken", Why: "stuck"}},
		} {
			hold := r.post("acquire", tryPay)
			r.post("release", hold.keyed(""))
			start := time.Now()
			time.AfterFunc(100*time.Millisecond, func() { r.reportEnd(hold, test.record) }) // the watch lags
			require.Equal(t, test.want, r.renewLost(hold))
			require.LessOrEqual(t, time.Since(start), 500*time.Millisecond)
		}
	})
}

func TestReleasesDoNotDisplaceOtherCauses(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		holds := map[recipes.Ending]reply{}
		for _, end := range []recipes.Ending{recipes.EndBroken, recipes.EndReleased} {
			holds[end] = r.post("acquire", tryPay)
			r.post("release", holds[end].keyed(""))
			r.reportEnd(holds[end], recipes.HoldRecord{End: end})
		}
		for i := range 4096 {
			r.lockAPI.ApplyHold("prod", recipes.HoldRecord{Kind: recipes.KindLock, ID: strconv.Itoa(i), End: recipes.EndReleased, Ended: recipes.Moment{At: time.Now()}})
		}
		require.Zero(t, r.renewLost(holds[recipes.EndReleased]), "the memory is bounded")
		require.Equal(t, "broken", r.renewLost(holds[recipes.EndBroken]).Reason)
	})
}

func TestAnyReplicaNamesTheBreaker(t *testing.T) {
	opts := &Options{Access: tokenPolicy("[{users: ci, may: lock}]", "ci")}
	synctest.Test(t, func(t *testing.T) {
		server, ci := memory.NewServer(), bearer("ci")
		r := startReplica(t, server, opts)
		hold := r.post("acquire", tryPay, ci...)
		require.ErrorAs(t, r.client.Break(t.Context(), "pay", r.payEntries()[0], "stuck"), new(*recipes.BreakPendingError))
		require.Equal(t, lossCause{"broken", r.client.Owner().String(), "stuck"}, r.renewLost(hold, ci...))
		require.Empty(t, r.post("acquire", tryPay, ci...).Key, "the holder may still be working")
		r.post("release", hold.keyed(""), ci...)
		later := r.post("acquire", tryPay, ci...)
		r.post("release", later.keyed(""), ci...)

		by, started := r.client.Owner().String(), startReplica(t, server, opts)
		require.Equal(t, lossCause{"broken", by, "stuck"}, started.renewLost(hold, ci...))
		require.Contains(t, started.post("renew", hold.keyed(`, "ttl": "1m"`), ci...).Detail, "Cause: broken by "+by+": stuck.")
		require.Zero(t, started.renewLost(later, ci...))
	})
}

func TestRetryOnABrokenHoldNamesTheRemedy(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		const body = `{"name": "pay", "ttl": "1m", "id": "run-7"}`
		hold := r.post("acquire", body)
		require.ErrorAs(t, r.client.Break(t.Context(), "pay", r.payEntries()[0], "stuck"), new(*recipes.BreakPendingError))
		require.Regexp(t, `^Release this ID .* broken by .*: stuck\.$`, r.post("acquire", body).Detail)
		require.True(t, r.post("release", hold.keyed("")).Released)
		require.NotEmpty(t, r.post("acquire", body).Key)
	})
}

func TestReleaseOfAttachedWorkIsNoBreak(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		work := must(r.client.AttachDetached(t.Context(), must(recipes.ParseHoldKey(hold.Key)), time.Minute))
		done := make(chan reply)
		go func() { done <- r.post("release", hold.keyed("")) }()
		<-work.Context().Done()
		synctest.Wait() // a release writes an audit entry only if it finds the work still running
		require.Equal(t, lossCause{Reason: "released"}, r.renewLost(hold), "from the seal")
		_ = work.Unlock(t.Context()) // reports the loss
		require.True(t, (<-done).Released)
		require.Equal(t, lossCause{Reason: "released"}, r.renewLost(hold), "from the audit log")
	})
}

func TestFailedBreakIsNoCause(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		hold := r.post("acquire", tryPay)
		failed := recipes.Act{Do: recipes.ActBreak, Name: "pay", Part: r.payEntries()[0].ID, Reason: "stuck", After: "not removed: access denied"}
		require.NoError(t, r.client.NoteAct(t.Context(), failed))
		time.Sleep(2 * time.Hour)
		require.Zero(t, r.renewLost(hold))
	})
}

func TestLostNamesTheCauseOnEachStore(t *testing.T) {
	t.Parallel()
	type dialer func(context.Context) (*recipes.Client, error)
	for store, start := range map[string]func(*testing.T) dialer{
		"etcd": func(t *testing.T) dialer {
			url := "etcd://" + etcdtest.Start(t).Addr()
			return func(ctx context.Context) (*recipes.Client, error) { return etcd.Dial(ctx, url, nil) }
		},
		"zk": func(t *testing.T) dialer {
			url := "zk://" + zkserver.Start(t, 1).Addrs()[0]
			return func(ctx context.Context) (*recipes.Client, error) { return zk.Dial(ctx, url, nil) }
		},
		"postgres": func(t *testing.T) dialer {
			url := pgserver.Start(t).Database(t) + "&ttl=3s"
			return func(ctx context.Context) (*recipes.Client, error) { return postgres.Dial(ctx, url, nil) }
		},
	} {
		t.Run(store, func(t *testing.T) {
			tier.RealTime(t)
			t.Parallel()
			dial, history := start(t), openHistory(t)
			newReplica := func(opts *Options) replica {
				r := replica{t: t, client: must(dial(t.Context()))}
				t.Cleanup(func() { r.client.Close() })
				r.Console = must(New([]Backend{{Name: "prod", Client: r.client, LockAPI: dial}}, opts))
				r.stop = runConsole(t, r.Console)
				awaitLive(t, r.Console)
				return r
			}
			newReplica(&Options{Record: history})
			r, causes := newReplica(&Options{Rules: []problems.Rule{}}), map[string]lossCause{}
			for _, test := range []struct {
				ttl  string
				want lossCause
				end  func(reply)
			}{
				{"3s", lossCause{Reason: "expired"}, func(reply) {
					testwait.Eventually(t, "the expiry", func() bool { return len(r.payEntries()) == 0 })
				}},
				{"1h", lossCause{Reason: "released"}, func(hold reply) { r.post("release", hold.keyed("")) }},
				{"1h", lossCause{"broken", r.client.Owner().String(), "stuck"}, func(reply) {
					require.NoError(t, r.client.BreakNow(t.Context(), "pay", r.payEntries()[0], "stuck"))
				}},
			} {
				hold := r.post("acquire", `{"name": "pay", "ttl": "`+test.ttl+`"}`)
				awaitRecorded(t, history, hold, func(record.Hold) bool { return true })
				test.end(hold)
				require.Equal(t, test.want, r.renewLost(hold))
				awaitRecorded(t, history, hold, func(h record.Hold) bool { return !h.Ended.IsZero() })
				causes[hold.Key] = test.want
			}
			late := newReplica(&Options{Record: history})
			for key, want := range causes {
				require.Equal(t, want, late.renewLost(reply{Key: key}))
			}
		})
	}
}

// awaitRecorded waits until the history has a matching record of a hold.
func awaitRecorded(t *testing.T, history Recorder, hold reply, match func(record.Hold) bool) {
	t.Helper()
	id := must(recipes.ParseHoldKey(hold.Key)).EntryID()
	testwait.Eventually(t, "the hold's record", func() bool {
		for h, err := range history.Holds(t.Context(), record.Query{}) {
			if err == nil && h.ID == id && match(h) {
				return true
			}
		}
		return false
	})
}
