package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// combinedPayments returns a Once on a batch.Recorder that has recorded a first result.
func combinedPayments(f faultTest) *payments {
	f.store.Records = true
	p := newPayments(f.client, byAge)
	noError(p.pay(f.Context(), "earlier", "earlier"))
	p.runs.Store(0)
	synctest.Wait()
	return p
}

func TestNewKeyTakesThreeRequests(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		p := combinedPayments(f)
		for _, key := range []string{"busy", "after a pause"} {
			f.store.Intercept(nil)
			require.Equal(f, "result", noError(p.pay(f.Context(), key, "result")))
			synctest.Wait()
			require.Equal(f, []hookstore.Request{
				{Method: "List", Space: driver.SpaceRecord, N: 1},
				{Method: "Enter", Space: driver.SpaceOnce, N: 1},
				{Method: "Swap", Space: driver.SpaceRecord, N: 1},
			}, f.store.Requests(), key)
			require.Empty(f, f.list(driver.SpaceOnce))
			time.Sleep(6 * time.Second)
		}
		short := newPayments(f.other, &recipes.OnceOptions{Retention: time.Second})
		require.Equal(f, "result", noError(short.pay(f.Context(), "busy", "again")), "the record has its writer's retention")
	})
}

func TestCombinedOnceIsListedAgainAfterRemove(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		p := combinedPayments(f)
		require.NoError(f, f.other.Remove(f.Context(), recipes.KindOnce, "pay"))
		time.Sleep(6 * time.Second)
		require.Empty(f, f.list(driver.SpaceRetention))
		f.store.Always("Count", driver.SpaceRecord, hookstore.Fail(errReset)) // a sweep would list it too
		noError(p.pay(f.Context(), "key", "result"))
		require.Len(f, f.list(driver.SpaceRetention), 1)
	})
}

func TestCombinedOnceReplacesAnExpiredRecord(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		p := combinedPayments(f)
		f.store.Always("DeleteBatch", driver.SpaceRecord, hookstore.Fail(errReset))
		time.Sleep(2 * time.Hour)
		require.Len(f, f.list(driver.SpaceRecord), 1)
		require.Equal(f, "second", noError(p.pay(f.Context(), "earlier", "second")))
		require.Equal(f, "second", noError(p.pay(f.Context(), "earlier", "third")))
	})
}

// The write of a caller that has lost its lock lands between another caller's request for the lock and the reply.
func TestCombinedOnceFindsAResultThatWasBeingWritten(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		p := combinedPayments(f)
		f.store.Always("Swap", driver.SpaceRecord, hookstore.Fail(driver.ErrRefused))
		_, err := p.pay(f.Context(), "key", "first")
		require.Error(f, err)
		f.removeEntries()
		var entered atomic.Bool
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Method == "Swap" && !entered.Load() {
				return hookstore.Fail(driver.ErrRefused)
			}
			if r.Method == "Enter" {
				return hookstore.After(func() {
					entered.Store(true)
					time.Sleep(5 * time.Second)
				})
			}
			return nil
		})
		require.Equal(f, "first", noError(p.pay(context.Background(), "key", "second")))
		require.EqualValues(f, 1, p.runs.Load())
	})
}
