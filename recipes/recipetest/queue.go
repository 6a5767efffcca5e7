package recipetest

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func workQueue[T any](t testing.TB, c *recipes.Client, opts *recipes.QueueOptions) *recipes.Queue[T] {
	t.Helper()
	q, err := recipes.NewQueue[T](c, "work", opts)
	require.NoError(t, err)
	return q
}

func put[T any](t testing.TB, q *recipes.Queue[T], value T, opts *recipes.PutOptions) string {
	t.Helper()
	id, err := q.Put(testContext(t), value, opts)
	require.NoError(t, err)
	return id
}

// take returns the next item, and fails the test on a timeout.
func take[T any](t testing.TB, q *recipes.Queue[T]) *recipes.Item[T] {
	t.Helper()
	return locktest.Lock(t, q.Take)
}

func takeAsync[T any](q *recipes.Queue[T]) *locktest.Attempt[*recipes.Item[T]] {
	return locktest.Async(context.Background(), q.Take)
}

func listItems[T any](t testing.TB, q *recipes.Queue[T]) []recipes.QueuedItem[T] {
	t.Helper()
	items, err := q.List(testContext(t))
	require.NoError(t, err)
	return items
}

func ack[T any](t testing.TB, item *recipes.Item[T]) {
	t.Helper()
	require.NoError(t, item.Ack(context.Background()))
}

func queueLen[T any](t testing.TB, q *recipes.Queue[T]) int {
	t.Helper()
	n, err := q.Len(context.Background())
	require.NoError(t, err)
	return n
}

// testQueueWorkers checks that each item has one worker at a time and is acknowledged once, even if it is returned
// first.
func testQueueWorkers(t *testing.T, env *testEnv) {
	const items, workers = 12, 3
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var mu sync.Mutex
	busy, acked := map[int]bool{}, map[int]int{}
	work := func(item *recipes.Item[int]) {
		mu.Lock()
		if busy[item.Value] {
			t.Errorf("item %d has two workers", item.Value)
		}
		busy[item.Value] = true
		mu.Unlock()
		time.Sleep(rand.N(2 * time.Millisecond)) // lets the workers overlap
		mu.Lock()
		defer mu.Unlock()
		busy[item.Value] = false
		if item.Attempt() == 1 && item.Value%4 == 0 {
			return
		}
		acked[item.Value]++
	}
	var wg sync.WaitGroup
	for range 2 {
		q := workQueue[int](t, env.client(t, Options{}), nil)
		for range workers {
			wg.Go(func() {
				for {
					item, err := q.Take(ctx)
					if err != nil {
						return
					}
					work(item)
					if item.Attempt() == 1 && item.Value%4 == 0 {
						err = item.Return(context.Background(), 0)
					} else {
						err = item.Ack(context.Background())
					}
					assert.NoError(t, err)
				}
			})
		}
	}
	q := workQueue[int](t, env.client(t, Options{}), nil)
	for i := range items {
		put(t, q, i, nil)
	}
	eventually(t, "an empty queue", func() bool { return queueLen(t, q) == 0 })
	cancel()
	wg.Wait()
	require.Len(t, acked, items)
	for i, n := range acked {
		require.Equal(t, 1, n, "item %d", i)
	}
	dead, err := q.DeadLetters(context.Background())
	require.NoError(t, err)
	require.Empty(t, dead)
}

func testQueueOrder(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a := env.client(t, Options{Label: "a"})
	q := workQueue[string](t, a, nil)
	other, err := recipes.NewQueue[string](a, "work/other", nil)
	require.NoError(t, err)
	put(t, other, "of another queue", &recipes.PutOptions{Priority: 99})
	for _, value := range []string{"first", "second", "third"} {
		put(t, q, value, nil)
	}
	put(t, q, "low", &recipes.PutOptions{Priority: -1})
	urgent := put(t, q, "urgent", &recipes.PutOptions{Priority: 5, ID: "u/1"})
	require.Equal(t, "u/1", urgent)
	require.Equal(t, urgent, put(t, q, "urgent", &recipes.PutOptions{ID: urgent}), "Put ignores a duplicate ID")

	b := workQueue[string](t, env.client(t, Options{Label: "b"}), nil)
	item := take(t, b)
	require.Equal(t, "urgent", item.Value)
	require.Equal(t, urgent, item.ID())
	require.Equal(t, 1, item.Attempt())
	first := take(t, b)
	require.Equal(t, "first", first.Value)

	list := listItems(t, q)
	var values []string
	for _, i := range list {
		values = append(values, i.Value)
	}
	require.Equal(t, []string{"urgent", "first", "second", "third", "low"}, values)
	require.Equal(t, "b", list[0].Worker.Label)
	require.Equal(t, "a", list[0].By.Label)
	require.Equal(t, 1, list[0].Attempts)
	require.Nil(t, list[2].Worker)

	require.NoError(t, first.Return(ctx, 0))
	require.Zero(t, listItems(t, q)[1].Due, "an item that is returned without a delay has no due time")
	require.NoError(t, first.Ack(ctx), "Ack does nothing after Return")
	require.Error(t, first.Context().Err())
	again := take(t, workQueue[string](t, a, nil)) // a new Queue reads the current state
	require.Equal(t, "first", again.Value, "a returned item keeps its position")
	require.Equal(t, 2, again.Attempt())
	require.Greater(t, again.Token(), first.Token())
	ack(t, again)
	ack(t, item)
	b = workQueue[string](t, env.client(t, Options{}), nil) // a new Queue has no stale view of the claims
	for _, value := range []string{"second", "third", "low"} {
		next := take(t, b)
		require.Equal(t, value, next.Value)
		ack(t, next)
		ack(t, next)
	}
	require.Zero(t, queueLen(t, q))
	require.Equal(t, 1, queueLen(t, other))
}

func testQueueDelay(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const delay = 300 * time.Millisecond
	q := workQueue[string](t, env.client(t, Options{}), nil)
	start := time.Now()
	put(t, q, "later", &recipes.PutOptions{Delay: delay, Priority: 1})
	put(t, q, "now", nil)
	item := take(t, q)
	if item.Value == "later" { // possible on a slow machine
		require.GreaterOrEqual(t, time.Since(start), delay)
	}
	ack(t, item)
	item = take(t, q)
	require.GreaterOrEqual(t, time.Since(start), delay)
	start = time.Now()
	require.NoError(t, item.Return(context.Background(), delay))
	item = take(t, q)
	require.GreaterOrEqual(t, time.Since(start), delay)
	require.Equal(t, 2, item.Attempt())
	ack(t, item)
}

func testQueueWorkerDies(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	qa, qb := workQueue[string](t, a, nil), workQueue[string](t, b, nil)
	id := put(t, qa, "hard", nil)
	item := take(t, qa)
	next := takeAsync(qb)
	env.server.Expire(t, a.SessionID())
	await(t, item.Context().Done(), "the worker to detect the session expiry")
	locktest.RequireLost(t, context.Cause(item.Context()), recipes.LostSession)
	again := next.Granted(t)
	require.Equal(t, id, again.ID())
	require.Equal(t, 2, again.Attempt())
	require.Greater(t, again.Token(), item.Token())
	require.ErrorIs(t, item.Ack(context.Background()), recipes.ErrLost)
	require.ErrorIs(t, item.Return(context.Background(), 0), recipes.ErrLost)
	require.NoError(t, again.Context().Err())
	require.True(t, again.Deadline().After(time.Now()))
	ack(t, again)
	require.Zero(t, queueLen(t, qb))
}

func testQueueDeadLetters(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	c, observer := env.client(t, Options{}), env.client(t, Options{})
	opts := &recipes.QueueOptions{MaxAttempts: 2}
	// Each take uses a new Queue, which reads the current state and so delivers items strictly in order.
	take := func() *recipes.Item[int] { return take(t, workQueue[int](t, c, opts)) }
	q, observed := workQueue[int](t, c, opts), workQueue[int](t, observer, opts)
	returned, died := put(t, q, 1, nil), put(t, q, 2, nil)
	put(t, workQueue[string](t, c, nil), "not a number", &recipes.PutOptions{ID: "text"})
	fine := put(t, q, 3, nil)
	for range 2 {
		item := take()
		require.Equal(t, returned, item.ID())
		require.NoError(t, item.Return(ctx, 0))
	}
	long := strings.Repeat("é", 2000) + "\xffno space\n"
	failed := put(t, q, 4, &recipes.PutOptions{Priority: 1})
	require.NoError(t, take().Fail(ctx, 0, recipes.Failure{Error: " exit code 3\n", Output: long}))
	require.NoError(t, take().Fail(ctx, 0, recipes.Failure{Error: "exit code 4"}))
	for range 2 {
		item := take()
		require.Equal(t, died, item.ID())
		env.server.Expire(t, c.SessionID())
		await(t, item.Context().Done(), "the worker to detect the session expiry")
	}
	item := take()
	require.Equal(t, fine, item.ID())
	ack(t, item)
	require.Zero(t, queueLen(t, observed))
	dead, err := observed.DeadLetters(ctx)
	require.NoError(t, err)
	require.Len(t, dead, 4)
	letter := dead[0]
	require.Equal(t, failed, letter.ID)
	requireFailures(t, c.Owner(), letter)
	one, err := observed.Item(ctx, failed)
	require.NoError(t, err)
	require.Equal(t, letter, one)
	require.Equal(t, "attempt 2 failed", one.WithoutError().Dead)
	require.Empty(t, one.WithoutError().LastError)
	require.NoError(t, observed.Remove(ctx, failed))
	_, err = observed.Item(ctx, failed)
	require.ErrorIs(t, err, recipes.ErrConflict)
	dead = dead[1:]
	require.Equal(t, returned, dead[0].ID)
	require.Contains(t, dead[0].Dead, "returned by the worker on attempt 2")
	require.Contains(t, dead[1].Dead, "lost on attempt 2")
	require.Contains(t, dead[2].Dead, "cannot be decoded as int")
	require.JSONEq(t, `"not a number"`, string(dead[2].Raw))

	isLive := func(item recipes.ItemInfo) bool { return item.Dead == "" }
	require.ErrorIs(t, observed.RemoveFunc(ctx, "text", isLive), recipes.ErrConflict)
	require.ErrorIs(t, observed.ReviveFunc(ctx, died, isLive), recipes.ErrConflict)
	require.NoError(t, observed.Remove(ctx, "text"))
	require.ErrorIs(t, observed.Remove(ctx, "text"), recipes.ErrConflict)
	require.NoError(t, observed.Revive(ctx, died))
	require.ErrorIs(t, observed.Revive(ctx, died), recipes.ErrConflict)
	item = take()
	require.Equal(t, died, item.ID())
	require.Equal(t, 1, item.Attempt())
	ack(t, item)
}

func testQueueRemoveFuncIsAtomic(t *testing.T, env *testEnv) {
	q := workQueue[string](t, env.client(t, Options{}), nil)
	id := put(t, q, "old", nil)
	require.ErrorIs(t, q.RemoveFunc(t.Context(), id, func(recipes.ItemInfo) bool {
		put(t, q, "new", &recipes.PutOptions{ID: id, Replace: true})
		return true
	}), recipes.ErrConflict)
	require.Equal(t, "new", listItems(t, q)[0].Value)
	require.NoError(t, q.RemoveFunc(t.Context(), id, func(item recipes.ItemInfo) bool { return item.ID == id }))
	require.Zero(t, queueLen(t, q))
}

// requireFailures checks the two failures that are recorded in a dead letter.
func requireFailures(t *testing.T, by recipes.Owner, letter recipes.QueuedItem[int]) {
	t.Helper()
	require.Equal(t, "attempt 2 failed: exit code 4", letter.Dead)
	require.Equal(t, "exit code 4", letter.LastError)
	require.Len(t, letter.Failures, 2)
	require.Equal(t, 1, letter.Failures[0].Attempt)
	require.Equal(t, by, letter.Failures[0].By)
	require.Equal(t, "exit code 3", letter.Failures[0].Error)
	require.Equal(t, strings.Repeat("é", 1019)+"?no space\n", letter.Failures[0].Output)
}

// testQueueRelease checks that Release does not use up an attempt.
func testQueueRelease(t *testing.T, env *testEnv) {
	ctx := context.Background()
	q := workQueue[string](t, env.client(t, Options{}), &recipes.QueueOptions{MaxAttempts: 2})
	id := put(t, q, "<a> & b", nil)
	for range 5 {
		item := take(t, q)
		require.Equal(t, 1, item.Attempt())
		require.NoError(t, item.Release(ctx))
		require.NoError(t, item.Ack(ctx), "Ack does nothing after Release")
	}
	item := take(t, q)
	require.ErrorIs(t, q.Remove(ctx, id), recipes.ErrConflict, "a claimed item cannot be removed")
	require.NoError(t, item.Release(ctx))
	items := listItems(t, q)
	require.Len(t, items, 1)
	require.Equal(t, `"<a> & b"`, string(items[0].Raw))
	require.NoError(t, q.Remove(ctx, id), "an unclaimed item can be removed")
	require.Zero(t, queueLen(t, q))
}

// testQueueOwnContext settles items with their own contexts, which a successful call cancels.
func testQueueOwnContext(t *testing.T, env *testEnv) {
	q := workQueue[int](t, env.client(t, Options{}), nil)
	for i := range 3 {
		put(t, q, i, nil)
		item := take(t, q)
		require.NoError(t, item.Release(item.Context()))
		item = take(t, q)
		require.NoError(t, item.Return(item.Context(), 0))
		item = take(t, q)
		require.NoError(t, item.Fail(item.Context(), 0, recipes.Failure{Error: "failed"}))
		item = take(t, q)
		derived, cancel := context.WithTimeout(item.Context(), waitTimeout)
		require.NoError(t, item.Ack(derived))
		cancel()
	}
	require.Zero(t, queueLen(t, q))
}

func testQueueCancel(t *testing.T, env *testEnv) {
	q := workQueue[int](t, env.client(t, Options{}), nil)
	ctx, cancel := context.WithCancel(context.Background())
	takes := []*locktest.Attempt[*recipes.Item[int]]{
		locktest.Async(ctx, q.Take), locktest.Async(ctx, q.Take), locktest.Async(ctx, q.Take),
	}
	time.AfterFunc(50*time.Millisecond, cancel)
	for _, call := range takes {
		err := call.Wait(t).Err
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, recipes.ErrHeld)
	}
	put(t, q, 1, nil)
	ack(t, take(t, q))
}

// testQueueTakeOutlivesSession checks that a waiting Take survives the expiry of its session.
func testQueueTakeOutlivesSession(t *testing.T, env *testEnv) {
	c, other := env.client(t, Options{}), env.client(t, Options{})
	q := workQueue[int](t, c, nil)
	next := takeAsync(q)
	eventually(t, "a session", func() bool { return c.SessionID() != "" })
	env.server.Expire(t, c.SessionID())
	put(t, workQueue[int](t, other, nil), 7, nil)
	item := next.Granted(t)
	require.Equal(t, 7, item.Value)
	ack(t, item)
}

// testQueueClose closes a client that has claimed one item and is waiting for another.
func testQueueClose(t *testing.T, env *testEnv) {
	c := env.open(t)
	q, other := workQueue[int](t, c, nil), workQueue[int](t, env.client(t, Options{}), nil)
	id := put(t, q, 1, nil)
	item := take(t, q)
	waiting := takeAsync(q)
	require.NoError(t, c.Close())
	require.ErrorIs(t, waiting.Wait(t).Err, recipes.ErrClosed)
	require.ErrorIs(t, context.Cause(item.Context()), recipes.ErrClosed)
	require.ErrorIs(t, item.Ack(context.Background()), recipes.ErrLost)
	_, err := q.Put(context.Background(), 2, nil)
	require.ErrorIs(t, err, recipes.ErrClosed)
	again := take(t, other)
	require.Equal(t, id, again.ID())
	require.Equal(t, 2, again.Attempt())
	ack(t, again)
	require.Zero(t, queueLen(t, other))
}

func testQueueInvalid(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{})
	for _, name := range []string{"", "a\nb", strings.Repeat("x", 448)} {
		_, err := recipes.NewQueue[int](c, name, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", name)
	}
	_, err := recipes.NewQueue[int](c, "q", &recipes.QueueOptions{MaxAttempts: -1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	q, err := recipes.NewQueue[any](c, strings.Repeat("x", 447), nil)
	require.NoError(t, err)
	for _, opts := range []recipes.PutOptions{{Delay: -1}, {ID: "a\x00b"}, {ID: strings.Repeat("x", 65)}} {
		_, err = q.Put(ctx, 1, &opts)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	_, err = q.Put(ctx, func() {}, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = q.Put(ctx, strings.Repeat("x", 300<<10), nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorIs(t, q.Remove(ctx, ""), recipes.ErrInvalid)
	put(t, q, any(1), &recipes.PutOptions{ID: strings.Repeat("ü", 32)})
	item := take(t, q)
	require.ErrorIs(t, item.Return(ctx, -1), recipes.ErrInvalid)
	ack(t, item)
}

// testCostOfQueue checks that a new item wakes only one of ten idle workers.
func testCostOfQueue(t *testing.T, env *testEnv) {
	const workers = 10
	ctx, cancel := context.WithCancel(context.Background())
	got := make(chan *recipes.Item[int], workers)
	var wg sync.WaitGroup
	clients := []*recipes.Client{env.client(t, Options{}), env.client(t, Options{})}
	producer := workQueue[int](t, clients[0], nil)
	put(t, producer, 0, nil)
	ack(t, take(t, producer)) // creates any persistent nodes
	env.waitForIdle(t)
	before := env.server.Cost(t)
	for i := range workers {
		q := workQueue[int](t, clients[i%2], nil)
		wg.Go(func() {
			if item, err := q.Take(ctx); err == nil {
				got <- item
			}
		})
	}
	env.waitForCommits(t, before, workers) // all workers are waiting
	env.waitForIdle(t)
	before = env.server.Cost(t)
	put(t, producer, 1, nil)
	item := <-got
	env.waitForIdle(t)
	taken := env.server.Cost(t).Sub(before)
	ack(t, item)
	env.waitForIdle(t)
	all := env.server.Cost(t).Sub(before)
	t.Logf("put and take among %d workers: %+v; with ack: %+v", workers, taken, all)
	// Four commits put the item, claim it, count the attempt and release the dispatch lock. Up to four more create
	// parent nodes.
	require.LessOrEqual(t, taken.Commits, 4+4, "commits")
	require.Contains(t, []int{1, 2}, all.Commits-taken.Commits, "commits of Ack")
	require.LessOrEqual(t, all.Reads, 60, "reads")
	cancel()
	wg.Wait()
}
