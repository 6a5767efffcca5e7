package recipes_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A payments is a Once that counts the runs of its operation.
type payments struct {
	*recipes.Once[string]
	runs atomic.Int32
}

func newPayments(c *recipes.Client, opts *recipes.OnceOptions) *payments {
	return &payments{Once: noError(recipes.NewOnce[string](c, "pay", opts))}
}

func (p *payments) pay(ctx context.Context, key, result string) (string, error) {
	return p.Do(ctx, key, func(context.Context, *recipes.Hold) (string, error) {
		p.runs.Add(1)
		return result, nil
	})
}

// startJournal makes the results register large and the client busy.
func (p *payments) startJournal(name string) {
	for i := range 3 {
		noError(p.pay(context.Background(), fmt.Sprint(name, i), strings.Repeat("x", 3<<10)))
	}
	p.runs.Store(0)
}

var byAge = &recipes.OnceOptions{Retention: time.Hour}

// onceSetups returns the Once of the client and that of the other, for each way to store results.
var onceSetups = map[string]func(faultTest) (own, other *payments){
	"count": func(f faultTest) (own, other *payments) { return newPayments(f.client, nil), newPayments(f.other, nil) },
	"age": func(f faultTest) (own, other *payments) {
		return newPayments(f.client, byAge), newPayments(f.other, byAge)
	},
	"combined":           func(f faultTest) (own, other *payments) { return combinedPayments(f), newPayments(f.other, byAge) },
	"combined migration": func(f faultTest) (own, other *payments) { return combinedPayments(f), newPayments(f.other, nil) },
	"journal": func(f faultTest) (own, other *payments) {
		own, other = newPayments(f.client, nil), newPayments(f.other, nil)
		other.startJournal("other")
		own.startJournal("own")
		synctest.Wait() // for the first sweep, whose read would trigger a test's hook
		return own, other
	},
	"migration": func(f faultTest) (own, other *payments) {
		own, other = newPayments(f.client, byAge), newPayments(f.other, nil)
		noError(other.pay(f.Context(), "older", "older"))
		other.runs.Store(0)
		return own, other
	},
}

// TestOnceSurvivesAnyFault checks that no failed request lets a recorded operation run again, or changes its result.
func TestOnceSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	for name, setup := range onceSetups {
		t.Run(name, func(t *testing.T) {
			injectEachFault(t, map[string]func(injection){
				"new key":      func(in injection) { checkNewKey(in, setup) },
				"recorded key": func(in injection) { checkRecordedKey(in, setup, false) },
				"late record":  func(in injection) { checkRecordedKey(in, setup, true) },
			})
		})
	}
}

// TestOnceFindsAResultThatIsOnlyInTheJournal ends the session of a caller that has not folded its result yet.
func TestOnceFindsAResultThatIsOnlyInTheJournal(t *testing.T) {
	t.Parallel()
	injectEachFault(t, map[string]func(injection){"crashed": func(in injection) {
		checkRecordedKey(in, func(f faultTest) (own, other *payments) {
			own, other = onceSetups["journal"](f)
			f.otherStore.Always("Swap", driver.SpaceResult, hookstore.Hang)
			noError(other.pay(f.Context(), "key", "first"))
			f.server.Expire(f.other.SessionID())
			return own, nil
		}, false)
	}})
}

func checkNewKey(in injection, setup func(faultTest) (own, other *payments)) {
	own, other := setup(in.faultTest)
	var result string
	var err error
	in.during(func() { result, err = own.pay(in.within(outageTime/2), "key", "first") })
	if in.name != "no_reply" {
		in.requireExplained(err)
	}
	require.LessOrEqual(in, own.runs.Load(), int32(1))
	if err == nil {
		require.Equal(in, "first", result)
		require.Equal(in, "first", noError(other.pay(in.within(2*outageTime), "key", "second")))
		require.Zero(in, other.runs.Load())
	}
	if in.transient && own.runs.Load() == 1 && in.target.Method == "Swap" {
		require.NoError(in, err, "the write of a result is retried")
	}
	in.settle()
	noError(other.pay(in.within(time.Minute), "key", "second")) // the key's lock is free
}

// checkRecordedKey records the key before the call, or just before the caller joins the key's wait queue. If setup returns no
// other Once, it has recorded the key itself.
func checkRecordedKey(in injection, setup func(faultTest) (own, other *payments), late bool) {
	own, other := setup(in.faultTest)
	record := func() { noError(other.pay(context.Background(), "key", "first")) }
	if !late && other != nil {
		record()
	}
	in.during(func() {
		result, err := own.pay(in.within(outageTime/2), "key", "second")
		in.requireExplained(err, recipes.ErrHeld)
		if err == nil {
			require.Equal(in, "first", result)
		}
	}, func(r hookstore.Request) {
		if late && r == (hookstore.Request{Method: "Enter", Space: driver.SpaceOnce, N: 1}) {
			record()
		}
	})
	require.Zero(in, own.runs.Load())
	in.settle()
}

// TestOnceHasOneResultAfterAPause pauses a caller at each request until its session has expired, and lets another caller run.
func TestOnceHasOneResultAfterAPause(t *testing.T) {
	t.Parallel()
	for name, setup := range onceSetups {
		t.Run(name, func(t *testing.T) {
			interleave(t, func(f faultTest, race func(action, rival func())) {
				f.pauseKeepalive()
				own, other := setup(f)
				var result, rivalResult string
				var err error
				var rivalDone atomic.Bool
				race(func() {
					result, err = own.Do(f.within(5*time.Minute), "key", func(context.Context, *recipes.Hold) (string, error) {
						assert.False(f, rivalDone.Load(), "the operation started after another caller had received a result")
						return "own", nil
					})
				}, func() {
					time.Sleep(ttl + time.Second)
					rivalResult = noError(other.pay(f.Context(), "key", "rival"))
					rivalDone.Store(true)
				})
				if err == nil && rivalDone.Load() {
					require.Equal(f, rivalResult, result)
				}
				require.True(f, err == nil || errors.Is(err, recipes.ErrLost) || errors.Is(err, recipes.ErrUnavailable), "got %v", err)
				if rivalDone.Load() {
					time.Sleep(time.Minute)
					require.Equal(f, rivalResult, noError(other.pay(f.Context(), "key", "again")))
				}
			})
		})
	}
}

func TestOnceIgnoresASharedReadFromBeforeItsLock(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := onceSetups["count"](f)
		f.store.Once(f, "Enter", driver.SpaceOnce, hookstore.Before(func() {
			f.store.Once(f, "List", driver.SpaceResult, slowReply)
			locktest.Async(f.Context(), func(ctx context.Context) (string, error) { return own.pay(ctx, "unrelated", "") })
			synctest.Wait()
			noError(other.pay(f.Context(), "key", "first"))
		}))
		_, err := own.Do(f.Context(), "key", func(context.Context, *recipes.Hold) (string, error) { return "", errors.New("ran again") })
		require.NoError(f, err)
	})
}

// TestOnceWaitsForAnotherCallersLateWrite lets two callers run the operation. The client records its result in the journal, and
// its fold is slow. The other caller's direct write was sent first, and arrives before or after the client has checked.
func TestOnceWaitsForAnotherCallersLateWrite(t *testing.T) {
	race := func(f faultTest, rivalDelay time.Duration) (pay func(context.Context) (string, error)) {
		f.otherStore.Once(f, "Swap", driver.SpaceResult, hookstore.Before(func() { time.Sleep(rivalDelay) }))
		f.store.Always("Swap", driver.SpaceResult, hookstore.Before(func() { time.Sleep(3 * time.Second) }))
		return func(ctx context.Context) (string, error) { return newPayments(f.other, nil).pay(ctx, "key", "rival") }
	}
	for name, delay := range map[string]time.Duration{"before": time.Second / 2, "after": 2 * time.Second} {
		t.Run("former_holder_"+name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				rival := locktest.Async(f.Context(), race(f, delay))
				synctest.Wait()
				f.server.Expire(f.other.SessionID())
				own := newPayments(f.client, nil)
				result, err := own.Do(f.Context(), "key", func(context.Context, *recipes.Hold) (string, error) {
					locktest.Async(f.Context(), func(ctx context.Context) (string, error) { return own.pay(ctx, "key", "waiter") })
					synctest.Wait() // a waiter rules out a direct write
					return "own", nil
				})
				require.NoError(f, err)
				require.Equal(f, rival.Granted(f), result)
			})
		})
	}
	t.Run("next_holder", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			own := newPayments(f.client, nil)
			var rival *locktest.Attempt[string]
			result, err := own.Do(f.Context(), "key", func(ctx context.Context, _ *recipes.Hold) (string, error) {
				f.expire()
				<-ctx.Done()
				noError(newPayments(f.other, nil).pay(f.Context(), "unrelated", ""))
				locktest.Async(f.Context(), func(ctx context.Context) (string, error) { return own.pay(ctx, "unrelated", "") }).Granted(f)
				rival = locktest.Async(f.Context(), race(f, 2*time.Second))
				synctest.Wait()
				return "own", nil
			})
			require.NoError(f, err)
			require.Equal(f, rival.Granted(f), result)
		})
	})
}

func TestOnceNeverRerunsAKeyWithAMalformedResult(t *testing.T) {
	for name, tc := range map[string]struct {
		setup, space, old, damaged string
	}{
		"record":    {"age", driver.SpaceRecord, "{", "["},
		"other_key": {"age", driver.SpaceRecord, `:"key"`, `:"another"`},
		"journal":   {"journal", "pending", "{", "["},
		"results":   {"count", driver.SpaceResult, "{", "["},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups[tc.setup](f)
				f.store.Always("Swap", map[bool]string{true: driver.SpaceResult}[tc.setup == "journal"], hookstore.Hang) // prevents a fold
				noError(own.pay(f.Context(), "key", "first"))
				f.expire()
				entries := f.list(tc.space)
				f.overwrite(tc.space, bytes.Replace(entries[len(entries)-1].Value, []byte(tc.old), []byte(tc.damaged), 1))
				_, err := other.pay(f.Context(), "key", "second")
				require.ErrorIs(f, err, recipes.ErrConflict)
				require.Zero(f, other.runs.Load())
			})
		})
	}
}

// TestMigrationKeepsResultsThatItCannotImport fails the import of the results that an older version has recorded.
func TestMigrationKeepsResultsThatItCannotImport(t *testing.T) {
	t.Run("sweep", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			own, _ := onceSetups["migration"](f)
			noError(own.pay(f.Context(), "new", "")) // imports the first result
			noError(newPayments(f.other, nil).pay(f.Context(), "key", "first"))
			f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
				return map[bool]hookstore.Hook{true: hookstore.Fail(driver.ErrDenied)}[r.Method == "List" && r.Space == driver.SpaceRecord]
			})
			time.Sleep(byAge.Retention / 2)
			f.store.Intercept(nil)
			require.Equal(f, "first", noError(own.pay(f.Context(), "key", "second")))
		})
	})
	t.Run("eviction", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			own, other := onceSetups["migration"](f)
			large := strings.Repeat("x", 60<<10)
			denyRecordsAfter := func(n int) {
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					return map[bool]hookstore.Hook{true: hookstore.Fail(driver.ErrDenied)}[r.Method == "Swap" && r.Space == driver.SpaceRecord && r.N > n]
				})
			}
			noError(own.pay(f.Context(), "new", ""))
			denyRecordsAfter(0) // so that the sweeper imports nothing
			for i := range 3 {
				noError(other.pay(f.Context(), fmt.Sprint(i), large))
			}
			time.Sleep(2 * time.Second)
			// The first write is the caller's own record.
			denyRecordsAfter(1)
			_, _ = own.pay(f.Context(), "evicts", large) // may be completed in the background
			f.store.Intercept(nil)
			require.Equal(f, large, noError(own.pay(f.Context(), "0", "second")))
		})
	})
}

func TestOnceKeepsARecordWhoseAgeItCannotMeasure(t *testing.T) {
	for name, hook := range map[string]func(faultTest) hookstore.Hook{
		"failed": func(faultTest) hookstore.Hook { return hookstore.Fail(driver.ErrDenied) },
		"lost":   func(f faultTest) hookstore.Hook { return hookstore.Before(f.removeEntries) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups["age"](f)
				noError(other.pay(f.Context(), "key", "first"))
				require.NoError(f, f.other.Close())
				time.Sleep(2 * byAge.Retention)
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					return map[string]hookstore.Hook{driver.SpaceOnce + "List": hook(f), driver.SpaceRecord + "Count": hookstore.Fail(errReset)}[r.Space+r.Method]
				})
				_, _ = own.pay(f.Context(), "key", "second") // the old result or an error
				require.Positive(f, f.store.Sent("List", driver.SpaceOnce))
				require.Zero(f, own.runs.Load())
			})
		})
	}
}

func TestOnceComparesFingerprintsAfterALoss(t *testing.T) {
	simulate(t, func(f faultTest) {
		own, other := onceSetups["age"](f)
		_, err := own.DoWithFingerprint(f.Context(), "key", []byte("10 EUR"), func(context.Context, *recipes.Hold) (string, error) {
			f.expire()
			return other.DoWithFingerprint(f.Context(), "key", []byte("20 EUR"), yields("paid"))
		})
		require.ErrorIs(f, err, recipes.ErrKeyReused)
	})
}

// TestOncePrefersTheResultsToTheJournal changes the state after a caller has first read the results. A caller that has lost its
// lock then writes a journal entry, which is not final.
func TestOncePrefersTheResultsToTheJournal(t *testing.T) {
	for name, key := range map[string]string{"folded": "key", "journal_off": "unrelated"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups["journal"](f)
				store := noError(memory.NewStore(f.server, nil))
				session := noError(store.Connect(f.Context()))
				defer func() { _ = session.Close(f.Context()) }()
				f.store.Once(f, "List", "pending", hookstore.Before(func() {
					if key != "key" {
						time.Sleep(2 * time.Second) // the other client is no longer busy
					}
					noError(other.pay(f.Context(), key, "winner"))
					time.Sleep(2 * time.Second)
					part := "pay" + driver.PartSeparator + "key"
					noError(store.Swap(f.Context(), driver.Entry{Queue: driver.Queue{Space: "pending", Name: part}}, []byte(`{"value":"loser"}`)))
					_, _, err := session.Enter(f.Context(), driver.Queue{Space: driver.SpaceOnce, Name: part}, []byte(`{}`))
					require.NoError(f, err)
				}))
				result, err := own.pay(f.within(10*time.Second), "key", "own")
				if key == "key" {
					require.Equal(f, "winner", result)
				} else {
					require.ErrorIs(f, err, recipes.ErrHeld)
				}
			})
		})
	}
}
