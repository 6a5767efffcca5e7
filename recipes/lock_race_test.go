package recipes_test

import (
	"context"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestLockRacesWithRival lets another owner try the lock at each step of an acquisition.
func TestLockRacesWithRival(t *testing.T) {
	t.Parallel()
	for kind, newLock := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			for _, try := range []bool{false, true} {
				interleave(t, func(f faultTest, race func(action, rival func())) {
					acquire := newLock(f)
					var err error
					rivalErr := recipes.ErrHeld
					race(func() { _, err = acquire(f.within(time.Second), try) },
						func() { _, rivalErr = newMutex(f, f.other, "x", nil).TryLock(f.Context()) })
					require.True(f, (err == nil) != (rivalErr == nil), "exactly one must win: got %v and %v", err, rivalErr)
					require.Len(f, f.entries("x"), 1)
				})
			}
		})
	}
}

// TestNoticeOvertakesTheReplyToEnter sends a notice to an entry before its owner has learned the entry's ID.
func TestNoticeOvertakesTheReplyToEnter(t *testing.T) {
	overtake := func(f faultTest, send func(own recipes.Entry)) {
		lock(f.T, f.client, "starts the inbox")
		f.store.Once(f, "Enter", driver.SpaceLock, hookstore.After(func() {
			entries := noError(f.other.Inspect(f.Context(), "x")).Entries
			go send(entries[len(entries)-1])
			time.Sleep(time.Millisecond)
		}))
	}
	for name, block := range map[string]func(faultTest) func(){"break_first": blockers["free"].block, "break_waiter": holdX} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				block(f)
				overtake(f, func(own recipes.Entry) { _ = f.other.BreakNow(f.Context(), "x", own, "stuck") })
				start := time.Now()
				_, err := newMutex(f, f.client, "x", nil).Lock(f.within(time.Minute))
				require.Equal(f, "stuck", locktest.RequireLost(f, err, recipes.LostBroken).Why)
				require.Less(f, time.Since(start), time.Second)
			})
		})
	}
	t.Run("ask", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			overtake(f, func(recipes.Entry) { _ = f.other.Ask(f.Context(), "x", "please") })
			require.Len(f, lock(f.T, f.client, "x").Asked(), 1)
			require.Empty(f, lock(f.T, f.client, "y").Asked())
		})
	})
}

func TestBreakSparesAnEntryWithAnotherToken(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := lock(f.T, f.client, "x")
		earlier := f.entries("x")[0]
		earlier.Token--
		require.ErrorIs(f, f.other.BreakNow(f.Context(), "x", earlier, "stuck"), recipes.ErrConflict)
		require.NoError(f, hold.Context().Err())
	})
}

// failOverAfterFirstEntry makes the first entry that the client asks about predate a failover.
func failOverAfterFirstEntry(f faultTest) {
	var first sync.Once
	var id string
	f.store.PredatesFailover = func(own driver.Entry) bool {
		first.Do(func() { id = own.ID })
		return own.ID == id
	}
}

func TestEntryFromBeforeAFailoverIsNotGranted(t *testing.T) {
	t.Run("waiter", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			failOverAfterFirstEntry(f)
			release := holdX(f)
			waiter := locktest.Async(f.Context(), newMutex(f, f.client, "x", nil).Lock)
			old := f.entries("x")[1]
			release()
			require.Greater(f, waiter.Granted(f).Token(), old.Token)
			require.Len(f, f.entries("x"), 1)
		})
	})
	t.Run("retained", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			hold := locktest.Lock(f, newMutex(f, f.client, "x", &recipes.MutexOptions{Retain: time.Hour}).Lock)
			failOverAfterFirstEntry(f)
			locktest.Unlock(f, hold)
			require.Empty(f, f.entries("x"))
		})
	})
}

// A wornOutStore has used up the revisions that fit in a fencing token.
type wornOutStore struct{ driver.Store }

type wornOutSession struct{ driver.Session }

func (s wornOutStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return wornOutSession{session}, err
}

func (s wornOutSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	own, ahead, err := s.Session.Enter(ctx, q, value)
	own.Revision = math.MaxInt64>>12 + 1
	return own, ahead, err
}

func TestFencingTokenNeverOverflows(t *testing.T) {
	simulate(t, func(f faultTest) {
		c := newClient(f, wornOutStore{noError(memory.NewStore(f.server, nil))})
		defer c.Close()
		_, err := newMutex(f, c, "x", nil).Lock(f.Context())
		require.ErrorContains(f, err, "too large for a fencing token")
		require.Empty(f, f.entries("x"))
	})
}

func TestEndedHoldCannotUseItsSuccessorsEntry(t *testing.T) {
	simulate(t, func(f faultTest) {
		m := newMutex(f, f.client, "x", nil)
		first := locktest.Lock(f, m.Lock)
		waiter := locktest.Async(f.Context(), m.Lock)
		synctest.Wait()
		locktest.Unlock(f, first)
		require.Equal(f, first.Token()+1, waiter.Granted(f).Token(), "a handoff")

		require.Error(f, first.Context().Err())
		_, err := first.Pin()
		require.ErrorIs(f, err, recipes.ErrLost)
		require.ErrorIs(f, first.Publish(f.Context(), "late"), recipes.ErrLost)
	})
}

func TestOptionsThatPreventRetention(t *testing.T) {
	for name, opts := range map[string]recipes.MutexOptions{
		"MinHold": {MinHold: time.Second}, "Kind": {Kind: recipes.KindElection}, "Build": {Build: 7}, "Publish": {Publish: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.store.Prompt, opts.Retain = true, time.Hour
				start := time.Now()
				locktest.Unlock(f, locktest.Lock(f, newMutex(f, f.client, "x", &opts).Lock))
				require.Equal(f, opts.MinHold, time.Since(start))
				require.Empty(f, f.entries("x"))
			})
		})
	}
}

// TestRetainedLockNeedsItsWatch checks that a client gives up a lock if it could miss a waiter or a removal.
func TestRetainedLockNeedsItsWatch(t *testing.T) {
	retain := func(f faultTest) *recipes.Mutex {
		m := newMutex(f, f.client, "x", &recipes.MutexOptions{Retain: time.Hour})
		locktest.Unlock(f, locktest.Lock(f, m.Lock))
		synctest.Wait()
		return m
	}
	t.Run("denied", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			f.store.Once(f, "Watch", driver.SpaceLock, hookstore.Fail(driver.ErrDenied))
			retain(f)
			require.Empty(f, f.entries("x"))
		})
	})
	t.Run("interrupted", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			link := &memory.Link{}
			f.client = hookstore.New(f, f.server, &memory.Options{Link: link}).Open(f, nil)
			defer link.Resume()
			m := retain(f)
			link.StallReplies()
			require.Empty(f, f.entries("x"))
			_, err := m.TryLock(f.within(time.Second))
			require.ErrorIs(f, err, recipes.ErrUnavailable)
		})
	})
	t.Run("interrupted_while_held", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			link := &memory.Link{}
			f.client = hookstore.New(f, f.server, &memory.Options{Link: link}).Open(f, nil)
			defer link.Resume()
			hold := locktest.Lock(f, retain(f).Lock)
			link.StallReplies()
			synctest.Wait()
			require.ErrorIs(f, hold.Unlock(f.within(time.Second)), context.DeadlineExceeded)
			require.Empty(f, f.entries("x"))
		})
	})
	for name, early := range map[string]bool{"removed_before": true, "removed_after": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				if early {
					f.store.Once(f, "Watch", driver.SpaceLock, hookstore.Before(f.removeEntries))
				}
				m := retain(f)
				f.removeEntries()
				synctest.Wait()
				locktest.Lock(f, m.Lock)
				require.Len(f, f.entries("x"), 1, "the hold must have an entry")
			})
		})
	}
}

func TestLateBuildCannotLowerTheNumber(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(string, driver.Event) bool { return false }
		f.store.Once(f, "Swap", driver.SpaceBuild, hookstore.Before(func() {
			f.removeEntries()
			locktest.Unlock(f, locktest.Lock(f, buildMutex(f.T, f.other, "x", 9).Lock))
		}))
		_, err := buildMutex(f.T, f.client, "x", 7).Lock(f.Context())
		require.ErrorIs(f, err, recipes.ErrSuperseded)
		require.EqualValues(f, 9, noError(f.other.LatestBuild(f.Context(), "x")).Value)
	})
}

func TestFrozenMemberDoesNotBlockItsPool(t *testing.T) {
	simulate(t, func(f faultTest) {
		release, y := holdX(f), lock(f.T, f.other, "y")
		pool := noError(recipes.NewPool(newMutex(f, f.client, "x", nil), newMutex(f, f.client, "y", nil)))
		waiter := locktest.Async(f.Context(), pool.Lock)
		synctest.Wait()
		freezeX(f)
		release()
		synctest.Wait()
		locktest.Unlock(f, y)
		require.Equal(f, "y", waiter.Granted(f).Name())
	})
}

func TestMultiHoldEndsWithItsFirstLock(t *testing.T) {
	simulate(t, func(f faultTest) {
		retained := &recipes.MutexOptions{Retain: time.Hour} // so that Unlock never yields to other goroutines
		multi := noError(recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{
			"a": newMutex(f, f.client, "a", retained),
			"b": newMutex(f, f.client, "b", &recipes.MutexOptions{Retain: time.Hour, MaxHold: time.Second}),
			"c": newMutex(f, f.client, "c", retained),
		}))
		for range 20 {
			hold := locktest.Lock(f, multi.Lock)
			require.Equal(f, time.Second, time.Until(hold.Deadline()))
			require.NoError(f, hold.Unlock(f.Context()))
			require.Error(f, hold.Context().Err())
		}
	})
}

func TestSemaphoreNeedsItsLimit(t *testing.T) {
	for name, value := range map[string][]byte{"removed": nil, "malformed": []byte(`"many"`)} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				s := noError(f.client.Semaphore("x", 3, nil))
				locktest.Unlock(f, locktest.Lock(f, s.Lock))
				f.overwrite(driver.SpaceLimit, value)
				_, err := s.Lock(f.within(time.Minute))
				require.ErrorIs(f, err, recipes.ErrConflict)
			})
		})
	}
}

// TestWaiterObeysALoweredLimit has a waiter that would fit the limit that it recorded when it joined.
func TestWaiterObeysALoweredLimit(t *testing.T) {
	simulate(t, func(f faultTest) {
		s := noError(f.other.Semaphore("x", 2, nil))
		first, second := locktest.Lock(f, s.Lock), locktest.Lock(f, s.Lock)
		waiter := locktest.Async(f.Context(), noError(f.client.Semaphore("x", 0, nil)).Lock)
		require.Len(f, f.entries("x"), 3)
		require.NoError(f, s.SetLimit(f.Context(), 1))
		locktest.Unlock(f, first)
		require.Len(f, f.entries("x"), 2)
		require.True(f, waiter.Waiting())
		locktest.Unlock(f, second)
		locktest.Unlock(f, waiter.Granted(f))
	})
}

func TestHandoffToACanceledWaiterIsNotDropped(t *testing.T) {
	simulate(t, func(f faultTest) {
		m := newMutex(f, f.client, "x", nil)
		first := locktest.Lock(f, m.Lock)
		ctx := f.within(time.Millisecond)
		unlock := sync.OnceFunc(func() { locktest.Unlock(f, first) })
		hold, err := m.Lock(hookedContext{ctx, func() {
			if ctx.Err() != nil { // the waiter has just noticed that
				unlock()
			}
		}})
		if err == nil {
			locktest.Unlock(f, hold)
		}
		locktest.Lock(f, m.Lock)
	})
}

func TestWaiterSurvivesFailuresOfBothItsWatchAndItsReads(t *testing.T) {
	simulate(t, func(f faultTest) {
		start := time.Now()
		time.AfterFunc(2*time.Second, holdX(f))
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if (r.Method == "Await" || r.Method == "Ahead") && time.Since(start) < time.Second {
				return hookstore.Fail(errReset)
			}
			return nil
		})
		lock(f.T, f.client, "x")
		require.Equal(f, 2*time.Second, time.Since(start))
	})
}

// TestBuildIsRejectedWhereItWouldBeIgnored also covers the other options that a lock cannot honor.
func TestBuildIsRejectedWhereItWouldBeIgnored(t *testing.T) {
	simulate(t, func(f faultTest) {
		for _, opts := range []recipes.MutexOptions{
			{Build: recipes.MaxBuild + 1}, {Build: 7, Path: "/locks/x"}, {Rollback: "hotfix"}, {Build: 7, Rollback: " "}, {Path: "/a\n"},
		} {
			_, err := f.client.Mutex("x", &opts)
			require.ErrorIs(f, err, recipes.ErrInvalid, "%+v", opts)
		}
		_, err := f.client.RWMutex("x", &recipes.MutexOptions{Build: 7})
		require.ErrorIs(f, err, recipes.ErrInvalid)
		_, err = f.client.Semaphore("x", 2, &recipes.MutexOptions{Build: 7})
		require.ErrorIs(f, err, recipes.ErrInvalid)
		require.ErrorIs(f, noError(f.client.Semaphore("x", 2, nil)).SetLimit(f.Context(), math.MaxInt), recipes.ErrInvalid)
	})
}

func TestDeadlineIsNotExtendedByMaxHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := locktest.Lock(f, newMutex(f, f.client, "x", &recipes.MutexOptions{MaxHold: time.Hour}).Lock)
		require.Equal(f, ttl*7/8, time.Until(hold.Deadline()))
	})
}

// TestRemovedWaiterIsNotGranted removes a waiter's entry between its survey and its read of the entry ahead. That entry is
// released too, and the next owner arrives.
func TestRemovedWaiterIsNotGranted(t *testing.T) {
	for _, kind := range []string{"reader", "permits"} {
		t.Run(kind, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				release := holdX(f)
				f.store.Once(f, "Read", driver.SpaceLock, hookstore.Before(func() {
					f.removeEntries()
					release()
					holdX(f)
				}))
				_, err := lockKinds[kind](f)(f.within(time.Minute), false)
				require.ErrorIs(f, err, recipes.ErrLost)
			})
		})
	}
}

func TestLostHolderDoesNotBlockItsProcess(t *testing.T) {
	simulate(t, func(f faultTest) {
		m := newMutex(f, f.client, "x", nil)
		locktest.Lock(f, m.Lock)
		f.expire()
		locktest.Lock(f, m.Lock)
	})
}

func TestHandoffsYieldToOtherProcesses(t *testing.T) {
	simulate(t, func(f faultTest) {
		m := newMutex(f, f.client, "x", nil)
		first := locktest.Lock(f, m.Lock)
		remote, local := locktest.Async(f.Context(), newMutex(f, f.other, "x", nil).Lock), locktest.Async(f.Context(), m.Lock)
		time.Sleep(time.Second)
		locktest.Unlock(f, first)
		remote.Granted(f)
		require.True(f, local.Waiting())
	})
}
