package redis_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// TestRecipesInteropWithOtherLibraries checks exclusion and handoff in both directions, for each kind of holder.
func TestRecipesInteropWithOtherLibraries(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dialRecipes(t, "redis://"+server.Addr()+"?prefix=locks:&poll=20ms", nil)
	for name, p := range peers(t, server.Client(t)) {
		key := "locks:" + name
		rw, err := c.RWMutex(name, nil)
		require.NoError(t, err)
		semaphore, err := c.Semaphore(name, 2, nil)
		require.NoError(t, err)
		for kind, locker := range map[string]recipes.Locker[*recipes.Hold]{"exclusive": queuedMutex(t, c, name), "shared": rw.RLocker(), "semaphore": semaphore} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				require.NoError(t, p.lock(key))
				_, err := locker.TryLock(testContext(t))
				require.ErrorIs(t, err, recipes.ErrHeld)
				waiter := locktest.Async(t.Context(), locker.Lock)
				suite.WaitForEntries(t, c, name, 2)
				require.True(t, waiter.Waiting())
				require.NoError(t, p.unlock(key))
				holds := []*recipes.Hold{waiter.Granted(t)}
				if kind != "exclusive" {
					holds = append(holds, locktest.Lock(t, locker.TryLock))
				}
				for _, hold := range holds {
					require.Error(t, p.lock(key))
					locktest.Unlock(t, hold)
				}
				require.NoError(t, p.lock(key))
				require.NoError(t, p.unlock(key))
			})
		}
		t.Run(name+"/job", func(t *testing.T) {
			name, key := name+"-job", key+"-job"
			j, err := job.New(c, name, &job.Options{Every: time.Second})
			require.NoError(t, err)
			require.NoError(t, p.lock(key))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			running := make(chan struct{})
			runner := locktest.Async(ctx, func(ctx context.Context) (any, error) {
				return nil, j.Run(ctx, func(ctx context.Context, _ *job.Run) error {
					close(running)
					<-ctx.Done()
					return nil
				})
			})
			suite.WaitForEntries(t, c, name, 2)
			lock, err := c.Inspect(testContext(t), name)
			require.NoError(t, err)
			require.Equal(t, 1, lock.Holding)
			require.NoError(t, p.unlock(key))
			testwait.Await(t, running, "the job to run")
			require.Error(t, p.lock(key))
			cancel()
			runner.Wait(t)
			eventually(t, "the job to release its lock", func() bool { return p.lock(key) == nil })
		})
	}
}

func TestRecipesRespectForeignKeys(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	ctx, admin, c := testContext(t), server.Client(t), dialRecipes(t, "redis://"+server.Addr()+"?ttl=4s", nil)
	for name, command := range map[string][]any{
		"hash": {"hset", "hash", "field", "data"}, "persistent": {"set", "persistent", "data"}, "lookalike": {"set", "lookalike", "queue-1"},
	} {
		hold := locktest.Lock(t, queuedMutex(t, c, name).Lock)
		require.NoError(t, admin.Del(ctx, name).Err())
		require.NoError(t, admin.Do(ctx, command...).Err())
		before := admin.Dump(ctx, name).Val()
		testwait.Await(t, hold.Context().Done(), "the holder to notice the foreign key")
		require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
		_, err := queuedMutex(t, c, name).TryLock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld, name)
		require.Equal(t, before, admin.Dump(ctx, name).Val(), name)
		require.EqualValues(t, -1, admin.PTTL(ctx, name).Val(), name)
	}
}

// TestRecipesShareTheTokenCounter covers counters that are ahead of the clock, malformed and too large.
func TestRecipesShareTheTokenCounter(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	ctx, admin, url := testContext(t), server.Client(t), "redis://"+server.Addr()
	queued, plain := queuedMutex(t, dialRecipes(t, url, nil), "a"), mutex(t, dial(t, url, nil), "a")
	token := func(lock func(context.Context) (*recipes.Hold, error)) uint64 {
		hold := locktest.Lock(t, lock)
		locktest.Unlock(t, hold)
		return hold.Token()
	}
	first := token(queued.Lock)
	counter := soleKey(t, admin, "*lockctl:token")
	require.NoError(t, admin.Set(ctx, counter, "malformed", 0).Err())
	require.Greater(t, token(queued.Lock), first)
	last := 2 * first
	require.NoError(t, admin.Set(ctx, counter, strconv.FormatUint(last, 10), 0).Err())
	for _, lock := range []func(context.Context) (*recipes.Hold, error){queued.Lock, plain.Lock, queued.Lock, queued.Lock, plain.Lock} {
		next := token(lock)
		require.Greater(t, next, last)
		last = next
	}
	require.NoError(t, admin.Set(ctx, counter, "9007199254740993", 0).Err())
	_, err := queued.Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, counter)
}
