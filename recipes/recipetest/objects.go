package recipetest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// An objectObserver checks the objects that Client.Watch and Client.Objects report.
type objectObserver struct {
	*watcher
	t testing.TB
	c *recipes.Client
}

func (env *testEnv) observe(t testing.TB) objectObserver {
	c := env.client(t, Options{Label: "observer"})
	return objectObserver{env.watchPrefix(t, c, ""), t, c}
}

// expect waits until both the watch and a listing include the wanted objects, in the format of describe.
func (obs objectObserver) expect(want ...string) {
	obs.t.Helper()
	var seen []string
	eventually(obs.t, "the watch to show "+strings.Join(want, "\n"), func() bool {
		seen = nil
		for _, line := range want {
			kind, rest, _ := strings.Cut(line, " ")
			name, _, _ := strings.Cut(rest, ":")
			key := recipes.Object{Kind: recipes.Kind(kind), Name: name}.Key()
			seen = append(seen, describe(obs.object(key)))
		}
		return strings.Join(seen, "\n") == strings.Join(want, "\n")
	})
	eventually(obs.t, "the listing to match the watch", func() bool { // the state may still be changing
		objects, err := obs.c.Objects(context.Background(), recipes.Filter{})
		require.NoError(obs.t, err)
		var listed []string
		for _, o := range objects {
			listed = append(listed, describe(o))
		}
		return !slices.ContainsFunc(want, func(line string) bool { return !slices.Contains(listed, line) })
	})
}

// describe formats an object as "kind name: summary | role part label, role part label". Owners appear as their
// labels.
func describe(o recipes.Object) string {
	summary, entries := o.Summary(time.Now()), []string{}
	label := func(owner recipes.Owner) string {
		summary = strings.ReplaceAll(summary, owner.String(), owner.Label)
		return owner.Label
	}
	for i, e := range o.Entries {
		words := []string{string(o.Role(i)), e.Part, cmp.Or(label(e.Owner), "?")}
		entries = append(entries, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
	}
	if s, ok := o.State.(recipes.BarrierState); ok {
		label(s.By)
	}
	text := fmt.Sprintf("%s %s: %s", o.Kind, o.Name, summary)
	if len(entries) > 0 {
		text += " | " + strings.Join(entries, ", ")
	}
	return text
}

func testObjectsLocks(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	hold := lock(t, mutex(t, a, "job"))
	obs.expect("mutex job: held by a | holder a")
	waiter := lockAsync(ctx, mutex(t, b, "job"))
	obs.expect("mutex job: held by a | holder a, waiter b")
	m := rwmutex(t, b, "index")
	r1, r2 := rlock(t, m), rlock(t, m)
	obs.expect("rwmutex index: shared by b and 1 more | holder b, holder b")

	unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
	custom := lock(t, mutexWith(t, a, "lead", &recipes.MutexOptions{Kind: "custom"}))
	odd := lock(t, mutexWith(t, a, "odd", &recipes.MutexOptions{Kind: recipes.KindGroup})) // a kind that is not a lock
	obs.expect("mutex job: held by b | holder b", "custom lead: held by a | holder a", "lock odd: held by a | holder a")
	for _, h := range []*recipes.Hold{waiter.Hold, r1, r2, custom, odd} {
		unlock(t, h)
	}
	eventually(t, "all locks to be free", func() bool { return obs.size() == 0 })
}

func testObjectsSemaphore(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	sa, sb := semaphore(t, a, "pool", 3), semaphore(t, b, "pool", 0)
	two := acquire(t, sa, 2)
	obs.expect("semaphore pool: 2 of 3 permits held by a | holder a")
	one, more := acquire(t, sb, 1), lockAsync(ctx, sb.Locker(2))
	obs.expect("semaphore pool: 3 of 3 permits held by a and 1 more | holder a, holder b, waiter b")
	require.NoError(t, sa.SetLimit(ctx, 5))
	obs.expect("semaphore pool: 5 of 5 permits held by a and 2 more | holder a, holder b, holder b")
	unlock(t, two)
	unlock(t, one)
	unlock(t, more.Granted(t))
	obs.expect("semaphore pool: 0 of 5 permits held")

	exclusive := lock(t, mutex(t, a, "pool"))
	obs.expect("mutex pool: held by a | holder a")
	unlock(t, exclusive)
	obs.expect("semaphore pool: 0 of 5 permits held")
}

func testObjectsGroup(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	first, second := join(t, group(t, a, "web"), "10.0.0.1"), join(t, group(t, b, "web"), "10.0.0.2")
	obs.expect("group web: 2 members | member a, member b")
	require.NoError(t, second.Update(ctx, "10.0.0.3"))
	eventually(t, "the metadata", func() bool { return string(obs.object("group/web").Entries[1].Published) == `"10.0.0.3"` })
	require.NoError(t, first.Leave(ctx))
	obs.expect("group web: 1 member | member b")
	env.server.Expire(t, b.SessionID())
	eventually(t, "the group to be empty", func() bool { return obs.object("group/web").Gone() })
}

func testObjectsQueue(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	opts := &recipes.QueueOptions{MaxAttempts: 1}
	qa, qb := workQueue[string](t, a, opts), workQueue[string](t, b, opts)
	put(t, qa, "value of the first", &recipes.PutOptions{ID: "first"})
	put(t, qa, "later", &recipes.PutOptions{ID: "later", Delay: time.Hour})
	put(t, qa, "urgent", &recipes.PutOptions{ID: "urgent", Priority: 3})
	obs.expect("queue work: 2 ready, 1 delayed")
	urgent := take(t, qa)
	obs.expect("queue work: 1 ready, 1 delayed, 1 taken | worker urgent a")
	first := take(t, qb)
	waiting, cancel := context.WithCancel(ctx)
	done := runAsync(func() error { _, err := qb.Take(waiting); return err })
	obs.expect("queue work: 1 delayed, 2 taken | worker urgent a, worker first b, waiter b")

	items := obs.object("queue/work").State.(recipes.QueueState).Items
	require.Len(t, items, 3)
	require.Equal(t, "urgent", items[0].ID)
	require.Equal(t, 3, items[0].Priority)
	require.Equal(t, 1, items[0].Attempts)
	require.Equal(t, "a", items[0].By.Label)
	require.Equal(t, "b", items[1].Worker.Label)
	require.Equal(t, recipes.ItemTaken, items[1].State(time.Now()))
	require.Equal(t, recipes.ItemReady, items[2].State(time.Now().Add(2*time.Hour)))

	cancel()
	require.ErrorIs(t, done.Wait(t).Err, context.Canceled)
	require.NoError(t, urgent.Return(ctx, 0)) // its only attempt
	ack(t, first)
	obs.expect("queue work: 1 delayed, 1 dead")
	require.Len(t, items, 3, "a reported snapshot is not modified later")
	require.Equal(t, "a", items[0].Worker.Label)
	require.Contains(t, obs.object("queue/work").State.(recipes.QueueState).Items[1].Dead, "returned by the worker on attempt 1")
	require.NoError(t, qa.Remove(ctx, "urgent"))
	obs.expect("queue work: 1 delayed")
}

func testObjectsValues(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	r := register[any](t, a, "config")
	v, err := r.CompareAndSwap(ctx, 0, map[string]int{"limit": 20})
	require.NoError(t, err)
	count := counter(t, b, "config") // each kind has its own namespace
	increment(t, count, 41)
	obs.expect(`register config: {"limit":20}`, "counter config: 41")
	seen := obs.object("register/config").State.(recipes.RegisterState)
	require.Equal(t, v.Version, seen.Version)
	require.Equal(t, "a", seen.By.Label)
	require.True(t, v.At.Equal(seen.At))
	_, err = r.CompareAndSwap(ctx, v.Version, strings.Repeat("long ", 50))
	require.NoError(t, err)
	increment(t, count, 1)
	obs.expect(`register config: "long long long long long long long long long long long lon…`, "counter config: 42")

	ready, frozen := latch(t, a, "ready", 2), barrier(t, b, "frozen")
	countDown(t, ready)
	require.NoError(t, frozen.Set(ctx))
	obs.expect("latch ready: 1 of 2 remaining", "barrier frozen: set by b")
	countDown(t, ready)
	obs.expect("latch ready: open, counted down from 2")
	require.NoError(t, ready.Remove(ctx))
	require.NoError(t, frozen.Lift(ctx))
	require.NoError(t, r.Delete(ctx, readRegister(t, r).Version))
	for _, key := range []string{"latch/ready", "barrier/frozen", "register/config"} {
		eventually(t, key+" to be gone", func() bool { return obs.object(key).Gone() })
	}
	obs.expect("counter config: 42")
}

func testObjectsDoubleBarrier(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	ba, bb := doubleBarrier(t, a, "phase", 2), doubleBarrier(t, b, "phase", 2)
	first := enterAsync(ctx, ba)
	obs.expect("double-barrier phase: 1 of 2 arrived | waiter a")
	second := enterAsync(ctx, bb)
	ca, cb := first.Granted(t), second.Granted(t)
	obs.expect("double-barrier phase: round 1, 2 of 2 participants still working | inside a, inside b")
	next := enterAsync(ctx, bb)
	obs.expect("double-barrier phase: round 1, 2 of 2 participants still working | inside a, inside b, waiter b")
	left := leaveAsync(ca)
	obs.expect("double-barrier phase: round 1, 1 of 2 participants still working | inside b, waiter b")
	require.NoError(t, cb.Leave(ctx))
	require.NoError(t, left.Wait(t).Err)
	obs.expect("double-barrier phase: 1 of 2 arrived | waiter b")
	again := enterAsync(ctx, ba)
	ca, cb = again.Granted(t), next.Granted(t)
	obs.expect("double-barrier phase: round 2, 2 of 2 participants still working | inside b, inside a")
	left = leaveAsync(ca)
	require.NoError(t, cb.Leave(ctx))
	require.NoError(t, left.Wait(t).Err)
	obs.expect("double-barrier phase: 0 of 2 arrived")
}

func testObjectsOnce(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	obs := env.observe(t)
	oa, ob := onceWith(t, a, recipes.OnceOptions{}), onceWith(t, b, recipes.OnceOptions{})
	_, err := oa.Do(ctx, "order/1", returns("done"))
	require.NoError(t, err)
	obs.expect("once payments: 0 running, results kept for 24h")
	release := make(chan struct{})
	runner := runAsync(func() error {
		_, err := oa.Do(ctx, "order/2", func(context.Context, *recipes.Hold) (string, error) {
			<-release
			return "done", nil
		})
		return err
	})
	obs.expect("once payments: 1 running, results kept for 24h | worker order/2 a")
	waiter := runAsync(func() error { _, err := ob.Do(ctx, "order/2", returns("never")); return err })
	obs.expect("once payments: 1 running, results kept for 24h | worker order/2 a, waiter order/2 b")
	close(release)
	require.NoError(t, runner.Wait(t).Err)
	require.NoError(t, waiter.Wait(t).Err)
	obs.expect("once payments: 0 running, results kept for 24h")
}

// kindsAndNames formats objects as "kind name, kind name".
func kindsAndNames(objects []recipes.Object) string {
	var all []string
	for _, o := range objects {
		all = append(all, string(o.Kind)+" "+o.Name)
	}
	return strings.Join(all, ", ")
}

func testObjectsFilter(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{})
	for _, name := range []string{"a", "a/b", "ab", "b"} {
		hold, member := lock(t, mutex(t, c, name)), join(t, group(t, c, name), "")
		t.Cleanup(func() { unlock(t, hold); require.NoError(t, member.Leave(ctx)) })
		o, err := recipes.NewOnce[string](c, name, nil)
		require.NoError(t, err)
		_, err = o.Do(ctx, "b", returns("x"))
		require.NoError(t, err)
		q, err := recipes.NewQueue[int](c, name, nil)
		require.NoError(t, err)
		put(t, q, 1, nil)
	}
	const locks, groups = recipes.KindLock, recipes.KindGroup
	for _, tc := range []struct {
		filter recipes.Filter
		want   string
	}{
		{recipes.Filter{Name: "a"}, "group a, mutex a, once a, queue a"},
		{recipes.Filter{Prefix: "a/"}, "group a/b, mutex a/b, once a/b, queue a/b"},
		{recipes.Filter{Kinds: []recipes.Kind{groups}}, "group a, group a/b, group ab, group b"},
		{recipes.Filter{Kinds: []recipes.Kind{groups}, Name: "a"}, "group a"},
		{recipes.Filter{Kinds: []recipes.Kind{locks, groups}, Name: "ab"}, "group ab, mutex ab"},
		{recipes.Filter{Kinds: []recipes.Kind{"mutex"}, Prefix: "a"}, "mutex a, mutex a/b, mutex ab"},
		{recipes.Filter{Kinds: []recipes.Kind{"queue", "once"}, Name: "a"}, "once a, queue a"},
		{recipes.Filter{Kinds: []recipes.Kind{"queue"}, Prefix: "b"}, "queue b"},
		{recipes.Filter{Kinds: []recipes.Kind{"rwmutex", "custom"}}, ""},
		{recipes.Filter{Name: "nothing"}, ""},
	} {
		objects := listObjects(t, c, tc.filter)
		require.Equal(t, tc.want, kindsAndNames(objects), "%+v", tc.filter)
		w := env.watch(t, c, tc.filter)
		for _, o := range objects {
			require.Equal(t, describe(o), describe(w.object(o.Key())))
		}
		require.Equal(t, len(objects), w.size())
	}
	for _, bad := range []recipes.Filter{{Name: "a\n"}, {Prefix: "\x00"}, {Name: "a", Prefix: "a"}} {
		_, err := c.Objects(ctx, bad)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		for _, err := range c.Watch(ctx, bad) {
			require.ErrorIs(t, err, recipes.ErrInvalid)
		}
	}
}

// testObjectsChangeKind checks that a lock moves between watches that filter by kind when its kind changes.
func testObjectsChangeKind(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{Label: "a"})
	mutexes := env.watch(t, c, recipes.Filter{Kinds: []recipes.Kind{recipes.KindMutex}})
	readers := env.watch(t, c, recipes.Filter{Kinds: []recipes.Kind{recipes.KindRWMutex}, Name: "job"})
	waitForKind := func(v *watcher, kind recipes.Kind) {
		t.Helper()
		eventually(t, fmt.Sprintf("%q to be shown", kind), func() bool { return v.object("lock/job").Kind == kind })
	}
	hold := lock(t, mutex(t, c, "job"))
	waitForKind(mutexes, recipes.KindMutex)
	next := lockAsync(ctx, rwmutex(t, c, "job").RLocker())
	env.waitForEntries(t, c, "job", 2)
	waitForKind(readers, "")
	unlock(t, hold)
	waitForKind(readers, recipes.KindRWMutex)
	waitForKind(mutexes, "")
	unlock(t, next.Granted(t))
	waitForKind(readers, "")
}

// testObjectsInternal checks that inboxes and the driver's own data are not reported as objects.
func testObjectsInternal(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "held"))
	asked := runAsync(func() error { return b.Ask(context.Background(), "held", "please") })
	<-hold.Asked()
	require.Equal(t, "mutex held", kindsAndNames(listObjects(t, a, recipes.Filter{})))
	require.Equal(t, 1, env.watchPrefix(t, a, "").size())
	unlock(t, hold)
	require.NoError(t, asked.Wait(t).Err)
}

// testObjectsThroughRestart checks that a watch converges on the final state of objects that change around a server
// restart.
func testObjectsThroughRestart(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{Label: "a"})
	obs := env.observe(t)
	q := workQueue[int](t, c, nil)
	put(t, q, 1, &recipes.PutOptions{ID: "1"})
	member := join(t, group(t, c, "web"), "")
	frozen := barrier(t, c, "frozen")
	require.NoError(t, frozen.Set(ctx))
	obs.expect("queue work: 1 ready", "group web: 1 member | member a", "barrier frozen: set by a")
	env.server.Restart(t)
	eventually(t, "the barrier to be lifted", func() bool { return frozen.Lift(ctx) == nil })
	put(t, q, 2, &recipes.PutOptions{ID: "2"})
	increment(t, counter(t, c, "new"), 1)
	obs.expect("queue work: 2 ready", "group web: 1 member | member a", "counter new: 1")
	eventually(t, "the barrier to be gone", func() bool { return obs.object("barrier/frozen").Gone() })
	require.NoError(t, member.Leave(ctx))
}

// testCostOfView checks that one watch covers all kinds of objects, and that it sends no requests while nothing
// changes.
func testCostOfView(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c, observer := env.client(t, Options{Label: "a"}), env.client(t, Options{})
	hold := lock(t, mutex(t, c, "held"))
	q := workQueue[int](t, c, nil)
	for i := range 20 {
		put(t, q, i, nil)
	}
	increment(t, counter(t, c, "counted"), 1)
	env.waitForVerification(t)
	before := env.server.Cost(t)
	w := env.watchPrefix(t, observer, "")
	env.waitForIdle(t)
	cost := env.server.Cost(t).Sub(before)
	t.Logf("a watch of 22 objects and items: %+v", cost)
	if env.limits.ViewWatches > 0 {
		require.LessOrEqual(t, cost.Watches, env.limits.ViewWatches, "watches")
	}
	before = env.server.Cost(t)
	eventually(t, "three renewals", func() bool { return env.server.Cost(t).Sub(before).Renewals >= 3 })
	idle := env.withoutRereads(env.server.Cost(t).Sub(before), 1)
	require.Zero(t, idle.Reads+idle.Commits+idle.Watches, "reads, commits and watches while nothing changes: %+v", idle)
	put(t, q, 20, nil)
	eventually(t, "the item", func() bool { return describe(w.object("queue/work")) == "queue work: 21 ready" })
	unlock(t, hold)
}
