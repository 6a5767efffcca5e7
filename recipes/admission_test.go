package recipes_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An acquireFunc acquires the lock "x". It returns the hold's context, or nil for a detached hold.
type acquireFunc = func(context.Context) (context.Context, error)

func noError[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func acquireWith[H recipes.Held](l recipes.Locker[H], try bool) acquireFunc {
	return func(ctx context.Context) (context.Context, error) {
		lock := l.Lock
		if try {
			lock = l.TryLock
		}
		hold, err := lock(ctx)
		if err != nil {
			return nil, err
		}
		return hold.Context(), nil
	}
}

var waysToAcquire = map[string]func(t *testing.T, c *recipes.Client, try bool) acquireFunc{
	"mutex": func(t *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(newMutex(t, c, "x", nil), try)
	},
	"retained": func(t *testing.T, c *recipes.Client, try bool) acquireFunc {
		m := newMutex(t, c, "x", &recipes.MutexOptions{Retain: time.Hour})
		locktest.Unlock(t, locktest.Lock(t, m.Lock))
		return acquireWith(m, try)
	},
	"election": func(t *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(newMutex(t, c, "x", &recipes.MutexOptions{Kind: recipes.KindElection}), try)
	},
	"writer": func(_ *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(noError(c.RWMutex("x", nil)), try)
	},
	"reader": func(_ *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(noError(c.RWMutex("x", nil)).RLocker(), try)
	},
	"semaphore": func(_ *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(noError(c.Semaphore("x", 3, nil)).Locker(2), try)
	},
	"multi": func(t *testing.T, c *recipes.Client, try bool) acquireFunc {
		return acquireWith(newMulti(t, c, "a", "x"), try)
	},
	"detached": func(_ *testing.T, c *recipes.Client, try bool) acquireFunc {
		return func(ctx context.Context) (context.Context, error) {
			_, err := c.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{Try: try})
			return nil, err
		}
	},
}

func newMulti(t *testing.T, c *recipes.Client, names ...string) *recipes.Multi {
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for _, name := range names {
		locks[name] = newMutex(t, c, name, nil)
	}
	return noError(recipes.NewMulti(locks))
}

const admissionTTL = 8 * time.Second

// An admissionTest has a client and an operator in simulated time. It checks that the client traces each wait and each hold
// to its end.
type admissionTest struct {
	*testing.T
	server           *memory.Server
	client, operator *recipes.Client
}

func runAdmission(t *testing.T, name string, test func(admissionTest)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var waits, grants, failures, ends int
			count := func(n *int) func(context.Context, recipes.HoldInfo) {
				return func(context.Context, recipes.HoldInfo) { mu.Lock(); *n++; mu.Unlock() }
			}
			trace := &recipes.Trace{
				Waiting: count(&waits), GaveUp: count(&failures), Released: count(&ends), Lost: count(&ends),
				Granted:   func(ctx context.Context, i recipes.HoldInfo) context.Context { count(&grants)(ctx, i); return ctx },
				Requested: func(context.Context, recipes.RequestInfo) {},
			}
			server := memory.NewServer()
			client := open(t, server, &memory.Options{TTL: admissionTTL, Client: recipes.ClientOptions{Trace: trace}})
			defer client.Close()
			operator := open(t, server, nil)
			defer operator.Close()
			test(admissionTest{t, server, client, operator})
			require.NoError(t, client.Close())
			synctest.Wait()
			require.Positive(t, waits)
			require.Equal(t, []int{waits, grants}, []int{grants + failures, ends}, "traced waits and holds that have ended")
		})
	})
}

func (a admissionTest) freeze(target string) { noError(a.operator.Freeze(a.Context(), target, nil)) }

func (a admissionTest) unfreeze(target string) {
	require.NotNil(a, noError(a.operator.Unfreeze(a.Context(), target, "")))
}

// lockState returns the lock "x" once everything has settled.
func (a admissionTest) lockState() recipes.Object {
	synctest.Wait()
	return noError(a.operator.Explain(a.Context(), "x")).Lock
}

var obstacles = map[string]struct {
	block func(admissionTest) (unblock func())
	err   error
}{
	"frozen": {func(a admissionTest) func() { a.freeze("x"); return func() { a.unfreeze("x") } }, recipes.ErrFrozen},
	"held": {func(a admissionTest) func() {
		hold := lock(a.T, a.operator, "x")
		return func() { locktest.Unlock(a, hold) }
	}, recipes.ErrHeld},
}

func TestAdmissionOfBlockedCallers(t *testing.T) {
	for way, prepare := range waysToAcquire {
		for cause, obstacle := range obstacles {
			runAdmission(t, way+"/"+cause+"/try", func(a admissionTest) {
				try := prepare(a.T, a.client, true)
				unblock := obstacle.block(a)
				_, err := try(a.Context())
				require.ErrorIs(a, err, obstacle.err)
				unblock()
				require.Empty(a, a.lockState().Entries)
				locktest.Lock(a, try)
			})
			for end, want := range map[string]error{"grant": nil, "cancel": obstacle.err, "break": recipes.ErrLost, "close": recipes.ErrClosed} {
				runAdmission(t, way+"/"+cause+"/"+end, func(a admissionTest) {
					acquire := prepare(a.T, a.client, false)
					unblock := obstacle.block(a)
					ctx, cancel := context.WithCancel(a.Context())
					defer cancel()
					waiter := locktest.Async(ctx, acquire)
					time.Sleep(2 * admissionTTL)
					require.Len(a, a.lockState().Waiters(), 1)
					require.True(a, waiter.Waiting())
					map[string]func(){
						"grant": unblock, "cancel": cancel, "close": func() { require.NoError(a, a.client.Close()) },
						"break": func() { a.requireBreak(a.lockState().Waiters()[0], "waiter") },
					}[end]()
					require.ErrorIs(a, waiter.Wait(a).Err, want)
					require.Empty(a, a.lockState().Waiters())
				})
			}
		}
	}
}

func (a admissionTest) requireBreak(e recipes.Entry, role string) {
	require.NoError(a, a.operator.Break(a.Context(), "x", e, "stuck"))
	require.Equal(a, role+" "+e.Owner.String(), noError(a.operator.Acts(a.Context()))[0].Before)
}

func TestHoldersLearnOfEveryLoss(t *testing.T) {
	for way, prepare := range waysToAcquire {
		for end, lose := range map[string]func(admissionTest){
			"break":  func(a admissionTest) { a.requireBreak(a.lockState().Holders()[0], "holder") },
			"delete": func(a admissionTest) { a.server.Remove("/lockctl", "x") },
			"close":  func(a admissionTest) { require.NoError(a, a.client.Close()) },
		} {
			for _, age := range []time.Duration{0, 3 * admissionTTL} {
				if way == "detached" { // no process holds it
					continue
				}
				runAdmission(t, way+"/"+end+"/"+age.String(), func(a admissionTest) {
					held := locktest.Lock(a, prepare(a.T, a.client, age == 0))
					time.Sleep(age)
					require.NoError(a, held.Err())
					lose(a)
					time.Sleep(admissionTTL / 2)
					require.Empty(a, a.lockState().Entries)
					require.ErrorIs(a, context.Cause(held), recipes.ErrLost)
				})
			}
		}
	}
}

func TestOnlyCoveredHoldersFinishDuringFreeze(t *testing.T) {
	for way, prepare := range waysToAcquire {
		if way == "election" { // a prefix does not cover it
			continue
		}
		runAdmission(t, way, func(a admissionTest) {
			try, wait := prepare(a.T, a.client, true), prepare(a.T, a.client, false)
			covered, unrelated := lock(a.T, a.client, "x-outer"), lock(a.T, a.client, "unrelated")
			a.freeze("x*")
			_, err := try(unrelated.Context())
			require.ErrorIs(a, err, recipes.ErrFrozen)
			newcomer := locktest.Async(a.Context(), wait)
			synctest.Wait()
			locktest.Async(covered.Context(), wait).Granted(a)
			require.True(a, newcomer.Waiting())
		})
	}
}

func TestFreezeRules(t *testing.T) {
	runAdmission(t, "Upgrade", func(a admissionTest) {
		m := noError(a.client.RWMutex("x", nil))
		hold := locktest.Lock(a, m.RLock)
		a.freeze("*")
		require.ErrorIs(a, m.Upgrade(hold.Context(), hold), recipes.ErrFrozen)
		require.True(a, a.lockState().Entries[0].Shared)
		require.NoError(a, noError(a.client.RWMutex("x", &recipes.MutexOptions{OverrideFreeze: "hotfix"})).Upgrade(a.Context(), hold))
		require.False(a, a.lockState().Entries[0].Shared)
		require.Equal(a, "hotfix", noError(a.operator.Acts(a.Context()))[0].Reason)
	})
	runAdmission(t, "an incomplete Multi gives way, and keeps its place", func(a admissionTest) {
		hold := lock(a.T, a.operator, "x")
		first := locktest.Async(a.Context(), newMulti(a.T, a.client, "a", "x").Lock)
		synctest.Wait()
		a.freeze("*")
		second := locktest.Async(a.Context(), newMutex(a.T, a.client, "x", nil).Lock)
		synctest.Wait()
		locktest.Unlock(a, hold)
		require.Len(a, a.lockState().Waiters(), 2)
		a.unfreeze("*")
		locktest.Unlock(a, first.Granted(a))
		second.Granted(a)
	})
	runAdmission(t, "ExactFreezeOnly", func(a admissionTest) {
		s := noError(a.client.Semaphore("x", 5, &recipes.MutexOptions{ExactFreezeOnly: true}))
		a.freeze("*")
		locktest.Lock(a, s.TryLock)
		require.Empty(a, noError(a.operator.Explain(a.Context(), "x")).Freezes)
		a.freeze("x")
		_, err := s.TryLock(a.Context())
		require.ErrorIs(a, err, recipes.ErrFrozen)
	})
	runAdmission(t, "freezes with different reasons coexist", func(a admissionTest) {
		long := noError(a.operator.Freeze(a.Context(), "x", &recipes.FreezeOptions{Reason: "month end"}))
		short := &recipes.FreezeOptions{Reason: "restart", Until: time.Now().Add(time.Minute)}
		first, again := noError(a.operator.Freeze(a.Context(), "x", short)), noError(a.operator.Freeze(a.Context(), "x", short))
		require.Nil(a, first.Replaced)
		require.Equal(a, &first.Freeze, again.Replaced)
		waiter := locktest.Async(a.Context(), newMutex(a.T, a.client, "x", nil).Lock)
		require.Len(a, noError(a.operator.UnfreezeFunc(a.Context(), "x", "", again.Equal)), 1)
		time.Sleep(2 * time.Minute)
		require.True(a, waiter.Waiting())
		require.Equal(a, &long.Freeze, noError(a.operator.Unfreeze(a.Context(), "x", "")))
		waiter.Granted(a)
	})
}

func TestDoSkipsWorkIfCanceled(t *testing.T) {
	runAdmission(t, "retained", func(a admissionTest) {
		m := newMutex(a, a.client, "x", &recipes.MutexOptions{Retain: time.Minute})
		ctx, cancel := context.WithCancel(a.Context())
		runs := 0
		work := func(context.Context, *recipes.Hold) error { runs++; return nil }
		require.NoError(a, m.Do(ctx, work))
		cancel()
		require.ErrorIs(a, m.Do(ctx, work), context.Canceled)
		require.Equal(a, 1, runs)
	})
}
