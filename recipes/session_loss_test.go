package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// slowReply delays a reply by more than the margin, but by less than the timeout of a renewal.
var slowReply = hookstore.After(func() { time.Sleep(ttl * 3 / 16) })

// TestDeadlineCountsFromTheRequest delays the last reply that extends a session, and then cuts the holder off.
func TestDeadlineCountsFromTheRequest(t *testing.T) {
	for _, slow := range []string{"Connect", "Renew"} {
		t.Run(slow, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					switch {
					case r.Method == slow && r.N == 1:
						return slowReply
					case r.Method == "Renew", r.Method == "Close":
						return hookstore.Hang
					}
					return nil
				})
				first := lock(f.T, f.client, "x")
				lock(f.T, f.other, "x")
				require.Error(f, first.Context().Err(), "two holders")
				require.Equal(f, ttl/8, time.Since(first.Deadline()), "the holder has the whole margin to stop")
			})
		})
	}
}

// TestNoGrantAfterTheDeadline offers a lock between the deadline and the expiry, before the session has noticed the deadline.
func TestNoGrantAfterTheDeadline(t *testing.T) {
	const late = ttl * 15 / 16
	t.Run("waiter", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			f.pauseKeepalive()
			time.AfterFunc(late, holdX(f))
			_, err := newMutex(f, f.client, "x", nil).Lock(f.Context())
			locktest.RequireLost(f, err, recipes.LostExpired)
		})
	})
	for name, try := range map[string]bool{"retained": false, "retained_try": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.pauseKeepalive()
				acquire := mutexWith(&recipes.MutexOptions{Retain: time.Hour})(f)
				first := noError(acquire(f.Context(), try))
				locktest.Unlock(f, first)
				time.Sleep(late)
				second, err := acquire(f.Context(), try)
				if try { // the expired session's entry is still there
					require.ErrorIs(f, err, recipes.ErrHeld)
					return
				}
				require.NoError(f, err)
				require.True(f, second.Deadline().After(time.Now()), "the hold needs a new session")
			})
		})
	}
}

func TestRenewalReportsTheEndOfTheSession(t *testing.T) {
	for name, tc := range map[string]struct {
		err    error
		reason recipes.Reason
	}{
		"expired": {driver.ErrSessionOver, recipes.LostSession},
		"closed":  {driver.ErrClosed, recipes.LostSession},
		"gone":    {driver.ErrGone, recipes.LostUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				hold := lock(f.T, f.client, "x")
				f.store.Once(f, "Renew", "", hookstore.Fail(tc.err))
				time.Sleep(ttl/4 + time.Millisecond)
				locktest.RequireLost(f, context.Cause(hold.Context()), tc.reason)
				require.NoError(f, f.client.Close())
				locktest.RequireLost(f, hold.Unlock(f.Context()), tc.reason)
			})
		})
	}
}

// TestAnyRequestCanReportTheEndOfTheSession checks that the session's other holds end at once.
func TestAnyRequestCanReportTheEndOfTheSession(t *testing.T) {
	for _, method := range []string{"Enter", "Ahead"} {
		t.Run(method, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				bystander := lock(f.T, f.client, "y")
				time.AfterFunc(time.Second, holdX(f))
				f.store.Once(f, method, driver.SpaceLock, hookstore.Before(f.expire))
				_, _ = newMutex(f, f.client, "x", nil).Lock(f.Context()) // only Enter is retried
				locktest.RequireLost(f, context.Cause(bystander.Context()), recipes.LostSession)
			})
		})
	}
}

func TestDriverCanRequireFrequentRenewals(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.RenewalInterval = time.Second
		require.NoError(f, f.client.Connect(f.Context()))
		time.Sleep(3*time.Second + time.Millisecond)
		require.Equal(f, 3, f.store.Sent("Renew", ""))
	})
}

func TestEndOfSessionIsRetried(t *testing.T) {
	simulate(t, func(f faultTest) {
		lock(f.T, f.client, "x")
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			switch {
			case r.Method == "Renew":
				return hookstore.LoseReply(errReset) // keeps the session alive in the store
			case r.Method == "Close" && r.N == 1:
				return hookstore.Fail(errReset)
			}
			return nil
		})
		time.Sleep(ttl + time.Second)
		require.Empty(f, f.entries("x"))
	})
}

func TestVerificationEndsOnlyTheRemovedHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		rw := noError(f.client.RWMutex("x", nil))
		kept, removed := locktest.Lock(f, rw.RLock), locktest.Lock(f, rw.RLock)
		f.removeEntry(noError(removed.Pin()))
		f.store.Once(f, "Read", driver.SpaceLock, hookstore.Fail(errReset))
		time.Sleep(ttl/2 - time.Millisecond) // before the second renewal
		locktest.RequireLost(f, context.Cause(removed.Context()), recipes.LostBroken)
		require.NoError(f, kept.Context().Err())
	})
}

func TestVerificationDiscardsARetainedEntry(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(_ string, ev driver.Event) bool { return ev.Type == driver.Reset } // a watch that has stalled
		m := newMutex(f, f.client, "x", &recipes.MutexOptions{Retain: time.Hour})
		locktest.Unlock(f, locktest.Lock(f, m.Lock))
		f.removeEntries()
		holdX(f)
		time.Sleep(ttl / 2)
		_, err := m.TryLock(f.Context())
		require.ErrorIs(f, err, recipes.ErrHeld)
	})
}

func TestUnlockReportsALossThatItFinds(t *testing.T) {
	for name, tc := range map[string]struct {
		lose   func(faultTest)
		reason recipes.Reason
	}{
		"removed": {faultTest.removeEntries, recipes.LostBroken},
		"expired": {faultTest.expire, recipes.LostSession},
	} {
		t.Run(name, func(t *testing.T) {
			for _, prompt := range []bool{false, true} {
				simulate(t, func(f faultTest) {
					f.store.Prompt = prompt
					hold := lock(f.T, f.client, "x")
					synctest.Wait()
					tc.lose(f)
					locktest.RequireLost(f, hold.Unlock(f.Context()), tc.reason)
				})
			}
		})
	}
}
