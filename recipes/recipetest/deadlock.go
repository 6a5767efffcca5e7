package recipetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

func deadlocks(t *testing.T, c *recipes.Client) []recipes.Deadlock {
	t.Helper()
	found, err := c.Deadlocks(testContext(t))
	require.NoError(t, err)
	return found
}

// waitForNested waits until the backend has n records of nested waits.
func waitForNested(t *testing.T, c *recipes.Client, n int) {
	t.Helper()
	eventually(t, fmt.Sprint(n, " nested waits"), func() bool {
		count := 0
		for _, o := range listObjects(t, c, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}}) {
			count += len(o.NestedWaits())
		}
		return count == n
	})
}

func testDeadlock(t *testing.T, env *testEnv) {
	one, two, three := env.client(t, Options{Label: "one"}), env.client(t, Options{Label: "two"}), env.client(t, Options{Label: "three"})
	a, b, c := lock(t, mutex(t, one, "a")), lock(t, mutex(t, two, "b")), lock(t, mutex(t, three, "c"))
	wantsB, behind := lockAsync(a.Context(), mutex(t, one, "b")), lockAsync(c.Context(), mutex(t, three, "b"))
	waitForNested(t, one, 2)
	require.Empty(t, deadlocks(t, one), "the waits converge")
	x, err := one.Explain(testContext(t), "a")
	require.NoError(t, err)
	require.Nil(t, x.Deadlock)
	require.Len(t, x.HolderWaits, 1)
	require.Equal(t, "two", x.HolderWaits[0].Holder.Label)

	// As if this were a child process of the holder of b.
	child := env.client(t, Options{Label: "child"})
	ctx, cancel := context.WithCancel(recipes.WithEnclosingSessions(t.Context(), two.SessionID()))
	wantsA := lockAsync(ctx, mutex(t, child, "a"))
	waitForNested(t, one, 3)
	found := deadlocks(t, one)
	require.Len(t, found, 1)
	var cycle []string
	for _, w := range found[0].Waits {
		cycle = append(cycle, fmt.Sprint(w.Waiter.Label, " ", w.Holds, " ", w.Name, " ", w.Holder.Label))
	}
	require.Equal(t, []string{"child b a one", "one a b two"}, cycle)
	require.Len(t, recipes.FindDeadlocks(listObjects(t, one, recipes.Filter{})), 1)
	x, err = one.Explain(testContext(t), "c")
	require.NoError(t, err)
	require.NotNil(t, x.Deadlock, "c is stuck behind the cycle")

	cancel()
	require.ErrorIs(t, wantsA.Wait(t).Err, context.Canceled)
	waitForNested(t, one, 2)
	require.Empty(t, deadlocks(t, one))
	unlock(t, a)
	unlock(t, c)
	wantsB.Wait(t)
	behind.Wait(t)
	unlock(t, b)
	waitForNested(t, one, 0)
}

// testDeadlockVictim starts the waits of a cycle at once. Exactly one must fail, also if the goroutines share a client
// and their mutexes, in which case no waiter has an entry.
func testDeadlockVictim(t *testing.T, env *testEnv) {
	const size = 3
	opts := &recipes.MutexOptions{FailOnDeadlock: true}
	for _, local := range []bool{false, true} {
		c := env.client(t, Options{})
		var own, next [size]*recipes.Mutex
		for i := range size {
			if !local {
				c = env.client(t, Options{})
			}
			own[i], next[i] = mutexWith(t, c, fmt.Sprint(local, i), opts), mutexWith(t, c, fmt.Sprint(local, (i+1)%size), opts)
		}
		var holds [size]*recipes.Hold
		for i := range size {
			holds[i] = lock(t, own[i])
			if local {
				next[i] = own[(i+1)%size]
			}
		}
		results := make(chan error, size)
		for i, hold := range holds {
			runUntilCleanup(t, "a waiter", func(ctx context.Context) {
				err := next[i].Do(hold.Context(), func(context.Context, *recipes.Hold) error { return nil })
				_ = hold.Unlock(ctx) // a failure would block the next waiter
				results <- err
			})
		}
		var victims []*recipes.DeadlockError
		for range size {
			select {
			case err := <-results:
				if err != nil {
					var victim *recipes.DeadlockError
					require.ErrorAs(t, err, &victim)
					require.ErrorIs(t, err, recipes.ErrDeadlock)
					victims = append(victims, victim)
				}
			case <-time.After(waitTimeout):
				t.Fatal("the deadlock was not resolved")
			}
		}
		require.Len(t, victims, 1)
		require.Len(t, victims[0].Deadlock.Waits, size)
		require.Equal(t, victims[0].Name, victims[0].Deadlock.Waits[0].Name)
	}
}

// testDeadlockYoungest checks that the youngest waiter fails, of those that may.
func testDeadlockYoungest(t *testing.T, env *testEnv) {
	c, opts := env.client(t, Options{}), &recipes.MutexOptions{FailOnDeadlock: true}
	a, b, x := lock(t, mutex(t, c, "a")), lock(t, mutex(t, c, "b")), lock(t, mutex(t, c, "x"))
	oldest := lockAsync(a.Context(), mutexWith(t, c, "b", opts))
	waitForNested(t, c, 1)
	middle := lockAsync(b.Context(), mutexWith(t, c, "x", opts))
	waitForNested(t, c, 2)
	youngest := lockAsync(x.Context(), mutex(t, c, "a"))
	require.ErrorIs(t, middle.Wait(t).Err, recipes.ErrDeadlock)
	unlock(t, b)
	unlock(t, oldest.Granted(t))
	unlock(t, a)
	unlock(t, youngest.Granted(t))
	unlock(t, x)
}

// testDeadlockSemaphore builds a cycle through a semaphore, which is a deadlock only once no permit can become free.
func testDeadlockSemaphore(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	sem, err := c.Semaphore("sem", 2, nil)
	require.NoError(t, err)
	m, first, second := lock(t, mutex(t, c, "m")), locktest.Lock(t, sem.Lock), locktest.Lock(t, sem.Lock)
	waits := []*attempt{lockAsync(m.Context(), sem), lockAsync(first.Context(), mutex(t, c, "m"))}
	waitForNested(t, c, 2)
	require.Empty(t, deadlocks(t, c), "the second permit will be released")
	waits = append(waits, lockAsync(second.Context(), mutex(t, c, "m")))
	waitForNested(t, c, 3)
	require.NotEmpty(t, deadlocks(t, c))
	require.NoError(t, sem.SetLimit(testContext(t), 3))
	require.Empty(t, deadlocks(t, c))
	unlock(t, waits[0].Granted(t))
	unlock(t, first)
	unlock(t, second)
	waits[1].Wait(t)
	waits[2].Wait(t)
	unlock(t, m)
}

// testDeadlockReaders checks that readers in opposite orders are no deadlock, until writers get between them.
func testDeadlockReaders(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	a, err := c.RWMutex("a", nil)
	require.NoError(t, err)
	b, err := c.RWMutex("b", nil)
	require.NoError(t, err)
	readsA, readsB := locktest.Lock(t, a.RLock), locktest.Lock(t, b.RLock)
	unlock(t, lockAsync(readsA.Context(), b.RLocker()).Granted(t))
	unlock(t, lockAsync(readsB.Context(), a.RLocker()).Granted(t))
	writers := []*attempt{lockAsync(t.Context(), a), lockAsync(t.Context(), b)}
	env.waitForEntries(t, c, "a", 2)
	env.waitForEntries(t, c, "b", 2)
	waits := []*attempt{lockAsync(readsA.Context(), b.RLocker()), lockAsync(readsB.Context(), a.RLocker())}
	waitForNested(t, c, 2)
	require.Len(t, deadlocks(t, c), 1)
	unlock(t, readsA)
	waits[0].Wait(t)
	unlock(t, writers[0].Granted(t))
	unlock(t, waits[1].Granted(t))
	unlock(t, readsB)
	unlock(t, writers[1].Granted(t))
}

// testDeadlockSharedSession checks that one session's holds and waits do not form a cycle by themselves, and that a hold
// that has passed to another goroutine no longer counts for the first.
func testDeadlockSharedSession(t *testing.T, env *testEnv) {
	one, two := env.client(t, Options{}), env.client(t, Options{})
	m := mutexWith(t, one, "a", &recipes.MutexOptions{Retain: time.Hour})
	a, b := lock(t, m), lock(t, mutex(t, two, "b"))
	wantsB := lockAsync(context.WithoutCancel(a.Context()), mutex(t, one, "b"))
	waitForNested(t, one, 1)
	unlock(t, a)
	a = lock(t, m)
	wantsA := lockAsync(b.Context(), mutex(t, two, "a"))
	eventually(t, "the wait for a to be the only nested one", func() bool {
		require.Empty(t, deadlocks(t, one))
		locks := listObjects(t, one, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
		return len(locks[0].NestedWaits()) == 1 && len(locks[1].NestedWaits()) == 0
	})
	unlock(t, a)
	unlock(t, wantsA.Granted(t))
	unlock(t, b)
	unlock(t, wantsB.Granted(t))
}
