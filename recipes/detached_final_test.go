package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests check that a release by ID ends the earlier calls with the ID, and no others.

type callWithID func(context.Context, *recipes.Client) (recipes.DetachedHold, error)

// callsForX has each kind of call for the lock "x" with the ID "run".
var callsForX = map[string]callWithID{
	"poll":             pollX,
	"blocking_request": awaitX,
	"try": func(ctx context.Context, c *recipes.Client) (recipes.DetachedHold, error) {
		return c.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run", Try: true})
	},
	"wait": func(ctx context.Context, c *recipes.Client) (recipes.DetachedHold, error) {
		return c.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
	},
}

// awaitX is like pollX, but blocks until the wait ends.
func awaitX(ctx context.Context, c *recipes.Client) (recipes.DetachedHold, error) {
	w := &detach.Wait{Since: time.Now(), Until: time.Now().Add(time.Hour)}
	return c.AcquireDetached(detach.WithWait(ctx, w), "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
}

func cancelX(f faultTest) {
	_, _, err := f.other.CancelDetached(f.Context(), "run", "x")
	assert.NoError(f, err)
}

// stallFirstRead delays the client's first read of the lock until during has returned.
func stallFirstRead(f faultTest, during func()) {
	f.store.Once(f, "List", driver.SpaceLock, hookstore.Before(during))
}

// shiftCancellations changes the times of the records, as a wrong clock would have.
func shiftCancellations(f faultTest, skew time.Duration) {
	at := fmt.Appendf(nil, `"at":%d`, time.Now().Add(skew).UnixMilli())
	f.overwrite(driver.SpaceCanceled, regexp.MustCompile(`"at":\d+`).ReplaceAll(f.list(driver.SpaceCanceled)[0].Value, at))
}

func TestReleaseByIDIsFinalAtAnyStep(t *testing.T) {
	t.Parallel()
	for name, call := range callsForX {
		for _, state := range []string{"free", "held"} {
			t.Run(name+"/"+state, func(t *testing.T) {
				interleave(t, func(f faultTest, race func(action, rival func())) {
					if state == "held" {
						time.AfterFunc(300*time.Millisecond, holdX(f))
					}
					canceled := false
					race(func() { _, _ = call(f.within(time.Minute), f.client) }, func() {
						time.Sleep(200 * time.Millisecond)
						cancelX(f)
						canceled = true
					})
					time.Sleep(time.Minute)
					if canceled {
						require.Empty(f, f.entries("x"))
					}
				})
			})
		}
	}
}

func TestStalledCallAllowsForAWrongClock(t *testing.T) {
	for name, call := range callsForX {
		for _, skew := range []time.Duration{-4 * time.Second, time.Hour} {
			t.Run(fmt.Sprint(name, skew), func(t *testing.T) {
				simulate(t, func(f faultTest) {
					stallFirstRead(f, func() {
						time.Sleep(3 * time.Second)
						cancelX(f)
						shiftCancellations(f, skew)
					})
					if _, err := call(f.Context(), f.client); skew > 0 || name != "poll" { // the others read the records during the stall
						locktest.RequireLost(f, err, recipes.LostBroken)
					} else { // a call that started after the cancellation looks the same, and must be able to retry
						require.ErrorIs(f, err, recipes.ErrUnavailable)
						time.Sleep(detach.WaiterTTL + time.Second)
					}
					require.Empty(f, f.entries("x"))
				})
			})
		}
	}
}

// TestStalledPollAfterAReleaseCanRetry stands for a busy server, on which a poll waits behind other requests.
func TestStalledPollAfterAReleaseCanRetry(t *testing.T) {
	simulate(t, func(f faultTest) {
		cancelX(f)
		time.Sleep(time.Millisecond)
		stallFirstRead(f, func() { time.Sleep(3 * time.Second) })
		_, err := pollX(f.Context(), f.client)
		require.ErrorIs(f, err, recipes.ErrUnavailable)
		if _, err = pollX(f.Context(), f.client); errors.Is(err, detach.ErrWaiting) { // the mirror had not shown its entry yet
			_, err = pollX(f.Context(), f.client)
		}
		require.NoError(f, err)
	})
}

// On etcd, a poll can resume a waiter that was just released, if its mirror lags and the waiter's lease is not revoked yet.
func TestPollThatResumesAReleasedWaiterCanRetry(t *testing.T) {
	for shift, want := range map[time.Duration]error{0: recipes.ErrLost, -time.Second: recipes.ErrUnavailable} {
		simulate(t, func(f faultTest) {
			holdX(f)
			_, err := pollX(f.Context(), f.client)
			require.ErrorIs(f, err, detach.ErrWaiting)
			f.store.Once(f, "List", driver.SpaceCanceled, hookstore.Before(func() { shiftCancellations(f, shift) }))
			poll := locktest.Async(f.Context(), func(ctx context.Context) (recipes.DetachedHold, error) { return pollX(ctx, f.client) })
			synctest.Wait()
			cancelX(f)
			require.ErrorIs(f, poll.Wait(f).Err, want)
		})
	}
}

// Its doubt never ends, so a request that kept retrying would block the queue for its whole wait.
func TestBlockingRequestInDoubtEnds(t *testing.T) {
	simulate(t, func(f faultTest) {
		holdX(f)
		cancelX(f)
		time.Sleep(time.Millisecond)
		stalledUntil := time.Now().Add(3 * time.Second)
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Space != driver.SpaceCanceled {
				return nil
			}
			return hookstore.Before(func() { time.Sleep(time.Until(stalledUntil)) })
		})
		_, err := awaitX(f.Context(), f.client)
		require.ErrorIs(f, err, recipes.ErrUnavailable)
		require.Less(f, time.Since(stalledUntil), time.Second)
	})
}

func TestWaiterThatEntersAfterItsReleaseLeavesAtOnce(t *testing.T) {
	simulate(t, func(f faultTest) {
		holdX(f)
		f.store.Once(f, "Enter", driver.SpaceLock, hookstore.Before(func() {
			time.Sleep(200 * time.Millisecond)
			cancelX(f)
		}))
		_, err := awaitX(f.within(time.Minute), f.client)
		locktest.RequireLost(f, err, recipes.LostBroken)
		require.Len(f, f.entries("x"), 1)
	})
}

func TestReleasedIDCanBeUsedAgain(t *testing.T) {
	for name, call := range callsForX {
		for situation, tc := range map[string]struct{ skew, pause, stall time.Duration }{
			"at_once":          {},
			"slow_read":        {stall: 900 * time.Millisecond},
			"clock_ahead":      {skew: time.Minute, stall: 900 * time.Millisecond},
			"clock_just_ahead": {skew: 10 * time.Millisecond, stall: 50 * time.Millisecond},
			"outage":           {pause: 4 * time.Second, stall: 4 * time.Second},
		} {
			if name == "poll" && situation == "outage" { // see TestOverduePollDoesNotStartOver
				continue
			}
			t.Run(name+"/"+situation, func(t *testing.T) {
				simulate(t, func(f faultTest) {
					cancelX(f)
					shiftCancellations(f, tc.skew)
					time.Sleep(tc.pause)
					stallFirstRead(f, func() { time.Sleep(tc.stall) })
					noError(call(f.Context(), f.client))
				})
			})
		}
	}
}

func TestLongWaitIgnoresAnEarlierRelease(t *testing.T) {
	for _, name := range []string{"wait", "blocking_request"} {
		for blocker, block := range map[string]func(faultTest) func(){"held": holdX, "frozen": freezeX} {
			t.Run(name+"/"+blocker, func(t *testing.T) {
				simulate(t, func(f faultTest) {
					time.AfterFunc(time.Minute, block(f))
					cancelX(f)
					f.store.Once(f, "List", driver.SpaceCanceled, hookstore.Fail(errReset))
					noError(callsForX[name](f.Context(), f.client))
				})
			})
		}
	}
}

// The caller has acquired the lock through another server and released its key, which records no cancellation.
func TestOverduePollDoesNotStartOver(t *testing.T) {
	for _, method := range []string{"List", "Enter"} {
		t.Run(method, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.store.Once(f, method, driver.SpaceLock, hookstore.Before(func() {
					time.Sleep(time.Second)
					noError(f.other.ReleaseDetached(f.Context(), noError(pollX(f.Context(), f.other)).Key))
				}))
				_, err := pollX(f.Context(), f.client)
				require.ErrorIs(f, err, detach.ErrWaiting)
				require.True(f, f.entries("x")[0].IsDetachedWaiter())
			})
		})
	}
}

// Two abandoned polls were stalled together, and the first has left a waiter.
func TestOverduePollResumesNoWaiter(t *testing.T) {
	simulate(t, func(f faultTest) {
		stallFirstRead(f, func() { addWaiterX(faultTest{f.T, f.server, f.otherStore, f.otherStore, f.other, f.other}) })
		_, err := pollX(f.Context(), f.client)
		require.ErrorIs(f, err, detach.ErrWaiting)
	})
}

func TestPollsAcquireALockOnASlowStore(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Intercept(func(hookstore.Request) hookstore.Hook {
			return hookstore.Before(func() { time.Sleep(400 * time.Millisecond) })
		})
		_, err := pollX(f.Context(), f.client)
		for range 3 {
			if err != nil {
				_, err = pollX(f.Context(), f.client)
			}
		}
		require.NoError(f, err)
	})
}

func TestCallThatCannotCheckForAReleaseFails(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Space == driver.SpaceCanceled {
				return hookstore.Fail(errReset)
			}
			return hookstore.Before(func() { time.Sleep(100 * time.Millisecond) })
		})
		_, err := callsForX["try"](f.Context(), f.client)
		require.ErrorIs(f, err, recipes.ErrUnavailable)
		time.Sleep(time.Second)
		require.Empty(f, f.entries("x"))
	})
}

// cancelOthers displaces all records from the register that has those of the ID "run".
func cancelOthers(f faultTest) {
	for range 40 {
		_, _, err := f.other.CancelDetached(f.Context(), "run", "y")
		assert.NoError(f, err)
	}
}

func TestReleaseIsFinalAfterItsRecordIsDropped(t *testing.T) {
	for _, name := range []string{"poll", "try"} { // only the latter reads the log during the stall
		simulate(t, func(f faultTest) {
			stallFirstRead(f, func() {
				time.Sleep(200 * time.Millisecond)
				cancelX(f)
				cancelOthers(f)
			})
			_, err := callsForX[name](f.Context(), f.client)
			require.ErrorIs(f, err, recipes.ErrUnavailable)
			stallFirstRead(f, func() { time.Sleep(200 * time.Millisecond) })
			noError(callsForX[name](f.Context(), f.client))
		})
	}
}

func TestLongWaitOutlastsManyOtherReleases(t *testing.T) {
	for _, name := range []string{"wait", "blocking_request"} {
		simulate(t, func(f faultTest) {
			release := holdX(f)
			time.AfterFunc(time.Minute, func() {
				cancelOthers(f)
				release()
			})
			noError(callsForX[name](f.Context(), f.client))
		})
	}
}

func TestReleaseByIDSucceedsOnlyWithItsRecord(t *testing.T) {
	for name, tc := range map[string]struct {
		failure error
		lasts   time.Duration
		want    error
	}{
		"denied":       {driver.ErrDenied, time.Hour, recipes.ErrDenied},
		"out_of_space": {driver.ErrRefused, time.Hour, recipes.ErrUnavailable},
		"outage":       {errReset, time.Hour, recipes.ErrUnavailable},
		"recovers":     {errReset, 30 * time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				acquireX(f, time.Hour, &recipes.DetachedOptions{ID: "run"})
				f.store.Always("Swap", driver.SpaceCanceled, hookstore.Fail(tc.failure))
				defer time.AfterFunc(tc.lasts, func() { f.store.Intercept(nil) }).Stop()
				released, _, err := f.client.CancelDetached(f.within(time.Minute), "run", "x")
				require.ErrorIs(f, err, tc.want)
				require.Equal(f, []string{"x"}, released)
				require.Equal(f, err == nil, len(f.list(driver.SpaceCanceled)) == 1)
			})
		})
	}
}

func TestReleaseByIDReplacesAMalformedLog(t *testing.T) {
	simulate(t, func(f faultTest) {
		cancelX(f)
		f.overwrite(driver.SpaceCanceled, []byte("malformed"))
		stallFirstRead(f, func() {
			time.Sleep(200 * time.Millisecond)
			cancelX(f)
		})
		_, err := callsForX["try"](f.Context(), f.client)
		locktest.RequireLost(f, err, recipes.LostBroken)
	})
}

func TestCallerCancelsOnlyItsOwnCalls(t *testing.T) {
	for caller, want := range map[string]error{"ci": recipes.ErrLost, "": recipes.ErrLost, "other": nil} {
		simulate(t, func(f faultTest) {
			stallFirstRead(f, func() {
				time.Sleep(200 * time.Millisecond)
				_, _, err := f.other.CancelDetached(detach.WithCaller(f.Context(), caller), "run", "x")
				assert.NoError(f, err)
			})
			opts := &recipes.DetachedOptions{ID: "run", Owner: recipes.Owner{Program: "ci", User: "ci"}}
			_, err := f.client.AcquireDetached(detach.WithCaller(f.Context(), "ci"), "x", time.Hour, opts)
			require.ErrorIs(f, err, want, caller)
		})
	}
}

// addWaiters adds more detached waiters of "x" than a release lists, through both clients. They lapse.
func addWaiters(f faultTest) {
	for i := range 10 {
		requireWaits(f, []*recipes.Client{f.client, f.other}[i%2], fmt.Sprint(i))
	}
}

func TestWaiterThatTheMirrorLacksIsReleased(t *testing.T) {
	for name, granted := range map[string]bool{"waiting": false, "granted": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				stale := make(chan struct{})
				f.otherStore.Filter = func(string, driver.Event) bool {
					select {
					case <-stale:
						return false
					default:
						return true
					}
				}
				release := holdX(f)
				addWaiters(f)
				cancelX(f) // remembers the front
				close(stale)
				waiter := locktest.Async(f.Context(), func(ctx context.Context) (recipes.DetachedHold, error) { return awaitX(ctx, f.client) })
				synctest.Wait()
				if !granted {
					time.Sleep(200 * time.Millisecond) // the call is no longer fresh
					cancelX(f)
					synctest.Wait()
					require.True(f, waiter.Waiting())
				}
				release()
				if err := waiter.Wait(f).Err; !granted {
					locktest.RequireLost(f, err, recipes.LostBroken)
				} else {
					require.NoError(f, err)
					cancelX(f)
				}
				require.Empty(f, f.entries("x"))
			})
		})
	}
}

func TestReleaseByIDListsALongQueueOnce(t *testing.T) {
	simulate(t, func(f faultTest) {
		holdX(f)
		addWaiters(f)
		listings := &listingCounter{Store: hookstore.New(f, f.server, nil)}
		c := noError(recipes.NewClient(listings, nil))
		defer c.Close()
		for _, id := range []string{"3", "unknown"} {
			_, evicted, err := c.CancelDetached(detach.WithCaller(f.Context(), ""), id, "x")
			require.NoError(f, err)
			require.Equal(f, id == "3", evicted == 1)
			synctest.Wait()
		}
		require.Equal(f, 1, listings.whole)
	})
}

// A listingCounter counts the listings of a whole wait queue.
type listingCounter struct {
	*hookstore.Store
	whole int
}

func (s *listingCounter) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space == driver.SpaceLock && !scope.First {
		s.whole++
	}
	return s.Store.List(ctx, scope)
}
