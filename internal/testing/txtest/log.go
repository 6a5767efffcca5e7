package txtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testLogIsExact checks that a snapshot and the changes after its cursor have no gap and no overlap, while concurrent
// writers commit in any order.
func testLogIsExact(t *testing.T, e env) {
	const writers, writes = 4, 100
	var wg sync.WaitGroup
	var finished atomic.Int32
	defer wg.Wait()
	for i := range writers {
		register, err := recipes.NewRegister[int](e.client(t, "", 0), fmt.Sprint("r", i))
		require.NoError(t, err)
		wg.Go(func() {
			defer finished.Add(1)
			for range writes {
				_, err := register.Update(t.Context(), func(n int) (int, error) { return n + 1, nil })
				assert.NoError(t, err)
			}
		})
	}
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		scope := driver.Scope{Space: driver.SpaceRegister, Prefix: true}
		read := func() (map[driver.Queue]uint64, string) {
			snapshot, err := b.Ops.Read(ctx, scope)
			require.NoError(t, err)
			versions := map[driver.Queue]uint64{}
			for _, row := range snapshot.Rows {
				versions[row.Queue] = row.Version
			}
			return versions, snapshot.Cursor
		}
		versions, cursor := read()
		for round, last := 1, false; !last; round++ {
			if last = finished.Load() == writers; round%10 == 0 && !last {
				versions, cursor = read()
			}
			batch, err := b.Ops.Changes(ctx, scope, cursor)
			require.NoError(t, err)
			for _, change := range batch.Changes {
				require.Equal(t, versions[change.Queue], change.Replaces)
				versions[change.Queue] = change.Version
			}
			cursor = batch.Cursor
		}
		final, _ := read()
		require.Equal(t, final, versions)
	})
}

// testRevisionsFollowClock checks what keeps versions and the fencing tokens of shards increasing after data loss.
func testRevisionsFollowClock(t *testing.T, e env) {
	const unit, maxLag = 10 * time.Microsecond, time.Second
	register, err := recipes.NewRegister[int](e.client(t, "", 0), "clock")
	require.NoError(t, err)
	for start := time.Now(); time.Since(start) < 2*maxLag; time.Sleep(maxLag / 4) { // too slow for a counter to keep up
		before := time.Now()
		v, err := register.Update(t.Context(), func(n int) (int, error) { return n + 1, nil })
		require.NoError(t, err)
		require.WithinRange(t, time.Unix(0, int64(v.Version)*int64(unit)), before.Add(-maxLag-time.Millisecond), time.Now().Add(time.Second))
	}
}

// testWatchLargeValues changes a register faster than a watch can read the values that the log omits.
func testWatchLargeValues(t *testing.T, e env) {
	const writes = 60
	register, err := recipes.NewRegister[string](e.client(t, "", 0), "large")
	require.NoError(t, err)
	watched, err := recipes.NewRegister[string](e.client(t, "", 0), "large")
	require.NoError(t, err)
	set := func(i int) recipes.Versioned[string] {
		padding := strings.Repeat("x", i%3*txstore.MaxLoggedValue)
		v, err := register.Update(t.Context(), func(string) (string, error) { return fmt.Sprint(i, padding), nil })
		require.NoError(t, err)
		return v
	}
	var seen atomic.Pointer[recipes.Versioned[string]]
	var deleted atomic.Bool
	awaitValue := func(want recipes.Versioned[string]) {
		testwait.Eventually(t, "the watch to catch up", func() bool {
			v := seen.Load()
			return v != nil && v.Version == want.Version && v.Value == want.Value
		})
	}
	last := set(1)
	background(t, func(ctx context.Context) {
		for v, err := range watched.Watch(ctx) {
			assert.NoError(t, err)
			if before := seen.Swap(&v); before != nil && !deleted.Load() {
				assert.Greater(t, v.Version, before.Version, "the register never seems older or empty")
			}
		}
	})
	awaitValue(last)
	for i := range writes {
		last = set(i)
	}
	awaitValue(last)
	deleted.Store(true)
	require.NoError(t, register.Delete(t.Context(), set(2).Version))
	awaitValue(recipes.Versioned[string]{})
	awaitValue(set(2))
}

// testQuietWritesAreSeen writes faster than a client sends hints.
func testQuietWritesAreSeen(t *testing.T, e env) {
	const items = 100
	producer, err := recipes.NewQueue[int](e.client(t, "", 0), "burst", nil)
	require.NoError(t, err)
	worker, err := recipes.NewQueue[int](e.client(t, "", 0), "burst", nil)
	require.NoError(t, err)
	done := locktest.Async(t.Context(), func(ctx context.Context) (any, error) {
		for range items {
			item, err := worker.Take(ctx)
			if err == nil {
				err = item.Ack(ctx)
			}
			if err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
	for i := range items {
		_, err := producer.Put(t.Context(), i, nil)
		require.NoError(t, err)
	}
	done.Granted(t)
}

// testUndoneWrites imitates a failover that loses the creation of one entry and the removal of another, but not the session.
func testUndoneWrites(t *testing.T, e env) {
	tier.RealTime(t)
	var loseLeave atomic.Bool
	c := e.OpenWith(t, recipetest.Options{Root: e.Root, TTL: 8 * time.Second}, func(b *txstore.Backend, _ *recipes.LeaseOptions) {
		b.Ops = Intercept(b.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
			if op == "Leave" && loseLeave.Swap(false) {
				return nil, nil
			}
			return send(ctx)
		})
	})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	otherMutex, err := c.Mutex("other", nil)
	require.NoError(t, err)
	other := locktest.Lock(t, otherMutex.Lock)

	loseLeave.Store(true)
	locktest.Unlock(t, locktest.Lock(t, lockers(t, c)["exclusive"].Lock))
	locktest.Unlock(t, locktest.Lock(t, e.leaseMutex(t, "", 0).Lock))

	hold := locktest.Lock(t, lockers(t, c)["exclusive"].Lock)
	e.Remove(t, e.Root, lockName)
	testwait.Await(t, hold.Context().Done(), "the holder to notice that its entry is gone")
	locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostBroken)
	require.NoError(t, other.Context().Err())
	locktest.Unlock(t, other)
}

// crash leaves a session with n lock entries behind, and returns once it has expired.
func (e env) crash(t *testing.T, n int) {
	t.Helper()
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		const session, ttl = "0123456789abcdef", 4 * time.Second
		quiet.CheckTTL(t, ttl)
		renewed := time.Now()
		require.NoError(t, b.Ops.OpenSession(ctx, session, ttl))
		for i := range n {
			_, err := b.Ops.Enter(ctx, txstore.Enter{
				Session: session, Sequence: uint64(i + 1), ID: fmt.Sprint(session, "-", i), Value: []byte("{}"),
				Queue: driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprint("crashed/", i)},
			})
			require.NoError(t, err)
			if time.Since(renewed) > ttl/8 {
				renewed = time.Now()
				_, err = b.Ops.Renew(ctx, session, ttl)
				require.NoError(t, err)
			}
		}
		testwait.Eventually(t, "the session to expire", func() bool {
			_, expiries, err := b.Ops.Probe(ctx, nil)
			require.NoError(t, err)
			return len(expiries.Expired) > 0
		})
		_, err := b.Ops.Renew(ctx, session, ttl)
		require.ErrorIs(t, err, driver.ErrSessionOver)
	})
}

// testListingReaps checks that a client without a session removes more entries than one request does.
func testListingReaps(t *testing.T, e env) {
	tier.RealTime(t)
	e.crash(t, 600)
	objects, err := e.client(t, "", 0).Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	require.Empty(t, objects)
	require.Empty(t, e.Left(t, e.Root))
}

// testReadOnlyClientOmitsExpired checks the views of a client that may not remove expired sessions.
func testReadOnlyClientOmitsExpired(t *testing.T, e env) {
	tier.RealTime(t)
	reader := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(b *txstore.Backend, _ *recipes.LeaseOptions) {
		b.Ops = Intercept(b.Ops, func(ctx context.Context, _ string, write bool, send func(context.Context) (any, error)) (any, error) {
			if write {
				return nil, driver.ErrDenied
			}
			return send(ctx)
		})
	})
	t.Cleanup(func() { require.NoError(t, reader.Close()) })
	var synced, appeared, gone atomic.Bool
	background(t, func(ctx context.Context) {
		for change, err := range reader.Watch(ctx, recipes.Filter{}) {
			assert.NoError(t, err)
			if change.Kind == recipes.ObjectChanged {
				appeared.Store(true)
				gone.Store(change.Object.Gone())
			}
			synced.Store(true)
		}
	})
	testwait.Eventually(t, "the watch to start", synced.Load)
	history, _ := recipetest.Follow(t, reader, recipes.Position{})
	e.crash(t, 1)
	testwait.Eventually(t, "the history to show the expiry", func() bool {
		holds := history.Holds("crashed/0")
		return len(holds) == 1 && holds[0].End == recipes.EndSession
	})
	testwait.Eventually(t, "the lock to appear and disappear", func() bool { return appeared.Load() && gone.Load() })
	objects, err := reader.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	require.Empty(t, objects)
	require.NotEmpty(t, e.Left(t, e.Root))
}

// testRecordsAreNotListed checks that a scope of all spaces transfers neither the records of a Once nor their changes.
func testRecordsAreNotListed(t *testing.T, e env) {
	once, err := recipes.NewOnce[int](e.client(t, "", 0), "pay", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	e.withBackend(t, e.name, func(ctx context.Context, b txstore.Backend) {
		all := driver.Scope{Prefix: true}
		before, err := b.Ops.Read(ctx, all)
		require.NoError(t, err)
		_, err = once.Do(ctx, "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil })
		require.NoError(t, err)
		batch, err := b.Ops.Changes(ctx, all, before.Cursor)
		require.NoError(t, err)
		require.NotEmpty(t, batch.Changes)
		for _, change := range batch.Changes {
			require.NotEqual(t, driver.SpaceRecord, change.Queue.Space)
		}
		after, err := b.Ops.Read(ctx, all)
		require.NoError(t, err)
		require.Len(t, after.Rows, 1)
		require.Equal(t, driver.SpaceRetention, after.Rows[0].Queue.Space)
	})
}
