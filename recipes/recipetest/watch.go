package recipetest

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func testLocks(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "alpha"}), env.client(t, Options{Label: "beta"})
	hold := lock(t, mutex(t, a, "view/one"))
	waiter := lockAsync(ctx, mutex(t, b, "view/one"))
	env.waitForEntries(t, a, "view/one", 2)
	other := lock(t, mutex(t, b, "view/two"))

	locks := listObjects(t, a, recipes.Filter{Prefix: "view/"})
	require.Len(t, locks, 2)
	one := locks[0]
	require.Equal(t, "view/one", one.Name)
	require.Len(t, one.Holders(), 1)
	require.Len(t, one.Waiters(), 1)
	holder, waiting := one.Holders()[0], one.Waiters()[0]
	require.Equal(t, "alpha", holder.Owner.Label)
	require.Equal(t, a.Owner().Host, holder.Owner.Host)
	require.Equal(t, a.Owner().PID, holder.Owner.PID)
	require.Equal(t, a.SessionID(), holder.Session)
	require.Equal(t, hold.Token(), holder.Token)
	require.Equal(t, recipes.KindMutex, holder.Kind)
	require.Equal(t, "beta", waiting.Owner.Label)
	require.Greater(t, waiting.Token, holder.Token)
	require.Equal(t, holder.Since, one.HeldSince, "a listing did not see the grant, so it uses the entry's time")

	require.Empty(t, listObjects(t, a, recipes.Filter{Prefix: "view/three"}))
	free := inspect(t, a, "view/three")
	require.True(t, free.Gone())
	require.Equal(t, recipes.KindLock, free.Kind)

	unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
	require.GreaterOrEqual(t, waiter.Hold.Token(), waiting.Token)
	unlock(t, waiter.Hold)
	unlock(t, other)
}

// A watcher applies the changes from Client.Watch in the background.
type watcher struct {
	mu      sync.Mutex
	objects map[string]recipes.Object // by key
	synced  atomic.Bool
}

func (env *testEnv) watchPrefix(t testing.TB, c *recipes.Client, prefix string) *watcher {
	t.Helper()
	return env.watch(t, c, recipes.Filter{Prefix: prefix})
}

func (env *testEnv) watch(t testing.TB, c *recipes.Client, filter recipes.Filter) *watcher {
	t.Helper()
	w := &watcher{objects: map[string]recipes.Object{}}
	runUntilCleanup(t, "Client.Watch", func(ctx context.Context) {
		for change, err := range c.Watch(ctx, filter) {
			assert.NoError(t, err)
			w.apply(change)
		}
	})
	eventually(t, "the watch to be live", w.synced.Load)
	return w
}

func (w *watcher) apply(change recipes.Change) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch change.Kind {
	case recipes.ObjectChanged:
		w.objects[change.Object.Key()] = change.Object
		if change.Object.Gone() {
			delete(w.objects, change.Object.Key())
		}
	case recipes.WatchSynced:
		w.synced.Store(true)
	}
}

// size returns the number of objects that exist according to the watch.
func (w *watcher) size() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.objects)
}

// object returns the latest state that the watch has reported for key.
func (w *watcher) object(key string) recipes.Object {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.objects[key]
}

// describe formats a lock by the labels of its entries, such as "A:BC" for holder A and waiters B and C.
func (w *watcher) describe(name string) string {
	text := ""
	for i, e := range w.object("lock/" + name).Entries {
		text += e.Owner.Label
		if i == 0 {
			text += ":"
		}
	}
	return text
}

func (w *watcher) waitFor(t testing.TB, name, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("the watch to show %q for %q, not %q", want, name, w.describe(name)), func() bool {
		return w.describe(name) == want
	})
}

func testWatch(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "A"}), env.client(t, Options{Label: "B"})
	early := lock(t, mutex(t, a, "there-before"))
	w := env.watchPrefix(t, env.client(t, Options{}), "")
	w.waitFor(t, "there-before", "A:")

	hold := lock(t, mutex(t, a, "watched"))
	w.waitFor(t, "watched", "A:")
	first := lockAsync(ctx, mutex(t, b, "watched"))
	w.waitFor(t, "watched", "A:B")
	second := lockAsync(ctx, mutex(t, a, "watched"))
	w.waitFor(t, "watched", "A:BA")
	start := time.Now()
	unlock(t, hold)
	require.NoError(t, first.Wait(t).Err)
	w.waitFor(t, "watched", "B:A")
	l := w.object("lock/watched")
	require.False(t, l.HeldSince.Before(start), "HeldSince is the time of the handoff")
	require.Equal(t, first.Hold.Token(), l.Holders()[0].Token)
	unlock(t, first.Hold)
	unlock(t, second.Granted(t))
	w.waitFor(t, "watched", "")
	unlock(t, early)
	w.waitFor(t, "there-before", "")
}

func testWatchPrefix(t *testing.T, env *testEnv) {
	c := env.client(t, Options{Label: "A"})
	w := env.watchPrefix(t, env.client(t, Options{}), "jobs/")
	outside := lock(t, mutex(t, c, "job"))
	other := lock(t, mutex(t, c, "jobs"))
	hold := lock(t, mutex(t, c, "jobs/daily"))
	w.waitFor(t, "jobs/daily", "A:")
	require.Empty(t, w.describe("job"))
	require.Empty(t, w.describe("jobs"))
	for _, h := range []*recipes.Hold{outside, other, hold} {
		unlock(t, h)
	}
	w.waitFor(t, "jobs/daily", "")
}

// testWatchThroughRestart checks that a watch converges on the final state of locks that change around a server
// restart.
func testWatchThroughRestart(t *testing.T, env *testEnv) {
	a := env.client(t, Options{Label: "A"})
	w := env.watchPrefix(t, env.client(t, Options{}), "")
	gone := lock(t, mutex(t, a, "gone"))
	stays := lock(t, mutex(t, a, "stays"))
	w.waitFor(t, "gone", "A:")
	env.server.Restart(t)
	unlock(t, gone)
	late := lock(t, mutex(t, a, "new"))
	w.waitFor(t, "gone", "")
	w.waitFor(t, "new", "A:")
	w.waitFor(t, "stays", "A:")
	unlock(t, stays)
	unlock(t, late)
	w.waitFor(t, "stays", "")
}
