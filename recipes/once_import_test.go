package recipes_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// storeByCount stores what v0.2.0 did without a retention. The results of "key" and "journaled" are "first".
func (f faultTest) storeByCount(name string) {
	f.storeRaw(driver.SpaceResult, name, `{"value":[{"key":"key","value":"first"},{"key":"key","value":"a duplicate"}]}`)
	f.storeRaw("pending", name+driver.PartSeparator+"key", `{"value":"of a caller that had lost its lock"}`)
	f.storeRaw("pending", name+driver.PartSeparator+"journaled", `{"value":"first"}`)
}

func (f faultTest) storeRaw(space, name, value string) {
	entry := driver.Entry{Queue: driver.Queue{Space: space, Name: name}}
	noError(noError(memory.NewStore(f.server, nil)).Swap(f.Context(), entry, []byte(value)))
}

func (f faultTest) requireImported(p *payments) {
	f.Helper()
	for _, key := range []string{"key", "journaled"} {
		require.Equal(f, "first", noError(p.pay(f.within(time.Hour), key, "again")), key)
	}
	require.Equal(f, "new", noError(p.pay(f.within(time.Hour), "new", "new")))
	require.Empty(f, f.list(driver.SpaceResult))
	require.Empty(f, f.list("pending"))
}

func TestOnceImportsResultsByCount(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.storeByCount("pay")
		p := newPayments(f.client, nil)
		f.requireImported(p)
		time.Sleep(23 * time.Hour)
		f.requireImported(p)
		time.Sleep(8 * time.Hour)
		require.Empty(f, f.list(driver.SpaceRecord), "imported results expire")
	})
}

func TestOnceWithALongNameHasItsOwnRecords(t *testing.T) {
	simulate(t, func(f faultTest) {
		name := strings.Repeat("é", 250)
		f.storeByCount(name)
		f.requireImported(&payments{Once: noError(recipes.NewOnce[string](f.client, name, nil))})
		sibling := noError(recipes.NewOnce[string](f.client, name+"2", nil))
		require.Equal(f, "own", noError(sibling.Do(f.Context(), "key", yields("own"))))
		require.NoError(f, f.client.Remove(f.Context(), recipes.KindOnce, name))
		require.Len(f, f.list(driver.SpaceRecord), 1)
	})
}

// TestOnceImportSurvivesAnyFault fails each request of an import. The same client or another then finishes it.
func TestOnceImportSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	check := func(in injection, next *recipes.Client) {
		in.storeByCount("pay")
		own := newPayments(in.client, nil)
		in.during(func() {
			if result, err := own.pay(in.within(outageTime/2), "journaled", "again"); err == nil {
				require.Equal(in, "first", result)
			}
		})
		require.Zero(in, own.runs.Load())
		require.NotEmpty(in, noError(in.other.Objects(in.Context(), recipes.Filter{})), "the Once stays listed")
		in.settle()
		in.requireImported(newPayments(next, nil))
		runtime.KeepAlive(own) // and with it the client's memory of the import
	}
	injectEachFault(t, map[string]func(injection){
		"retry": func(in injection) { check(in, in.client) },
		"crash": func(in injection) { check(in, in.other) },
	})
}

func TestOnceImportsAlongsideAnotherClient(t *testing.T) {
	t.Parallel()
	interleave(t, func(f faultTest, race func(action, rival func())) {
		f.storeByCount("pay")
		own, other := newPayments(f.client, nil), newPayments(f.other, nil)
		race(func() {
			require.Equal(f, "first", noError(own.pay(f.Context(), "key", "again")))
		}, func() {
			require.Equal(f, "first", noError(other.pay(f.Context(), "journaled", "again")))
		})
		f.requireImported(own)
	})
}

func TestOnceImportOutlastsItsCallers(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.storeByCount("pay")
		f.store.Always("Swap", driver.SpaceRecord, hookstore.Before(func() { time.Sleep(time.Second) }))
		p := newPayments(f.client, nil)
		for attempt, result := 0, ""; result != "first"; attempt++ {
			require.Less(f, attempt, 20)
			result, _ = p.pay(f.within(time.Second/10), "key", "again")
		}
		require.Zero(f, p.runs.Load())
	})
}

// After a rollback, a process that retains by count can run a key whose record has expired.
func TestOnceImportReplacesOnlyAnExpiredRecord(t *testing.T) {
	for age, want := range map[time.Duration]string{time.Minute: "recorded", 2 * time.Hour: "first"} {
		simulate(t, func(f faultTest) {
			noError(newPayments(f.other, byAge).pay(f.Context(), "key", "recorded"))
			require.NoError(f, f.other.Close())
			time.Sleep(age)
			f.storeByCount("pay")
			f.store.Always("Count", driver.SpaceRecord, hookstore.Fail(errReset)) // prevents a sweep
			p := newPayments(f.client, byAge)
			noError(p.pay(f.Context(), "journaled", "again"))
			require.Equal(f, want, noError(p.pay(f.Context(), "key", "again")))
		})
	}
}

func TestOnceNeverRerunsAMalformedResultByCount(t *testing.T) {
	simulate(t, func(f faultTest) {
		p := newPayments(f.client, nil)
		f.storeRaw("pending", "pay"+driver.PartSeparator+"key", "[")
		_, err := p.pay(f.Context(), "key", "again")
		require.ErrorContains(f, err, "has already run")
		require.Equal(f, "new", noError(p.pay(f.Context(), "new", "new")))

		f.storeRaw(driver.SpaceResult, "pay", "[")
		_, err = newPayments(f.other, nil).pay(f.Context(), "unknown", "again")
		require.ErrorIs(f, err, recipes.ErrConflict)
	})
}

func TestOnceNeedsNoAccessToAnUnusedJournal(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Always("List", "pending", hookstore.Fail(driver.ErrDenied))
		require.Equal(f, "new", noError(newPayments(f.client, nil).pay(f.Context(), "new", "new")))
	})
}

func TestRemoveReachesResultsByCount(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.storeByCount("pay")
		require.True(f, noError(f.other.RemoveOnceResult(f.Context(), "pay", "key")))
		p := newPayments(f.client, nil)
		require.Equal(f, "again", noError(p.pay(f.Context(), "key", "again")))
		require.Equal(f, "first", noError(p.pay(f.Context(), "journaled", "again")))

		f.storeByCount("all")
		require.NoError(f, f.other.Remove(f.Context(), recipes.KindOnce, "al"))
		require.Len(f, f.list("pending"), 2, "removing another name")
		require.NoError(f, f.other.Remove(f.Context(), recipes.KindOnce, "all"))
		all := noError(recipes.NewOnce[string](f.client, "all", nil))
		require.Equal(f, "again", noError(all.Do(f.Context(), "journaled", yields("again"))))
	})
}

func TestOnceKeepsResultsForADayByDefault(t *testing.T) {
	simulate(t, func(f faultTest) {
		p := newPayments(f.client, nil)
		for i := range 300 {
			noError(p.pay(context.Background(), fmt.Sprint(i), "first"))
		}
		time.Sleep(24*time.Hour - time.Minute)
		require.Equal(f, "first", noError(p.pay(f.Context(), "0", "again")))
		time.Sleep(2 * time.Minute)
		require.Equal(f, "again", noError(p.pay(f.Context(), "0", "again")))
	})
}
