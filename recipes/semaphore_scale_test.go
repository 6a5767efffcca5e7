package recipes_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A hookedStore calls a hook before each of the requests that a semaphore sends, and can change surveys.
type hookedStore struct {
	driver.Store
	before func(op string)                           // may be nil
	survey func([]driver.Surveyed) []driver.Surveyed // may be nil
}

func (s hookedStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if s.before == nil {
		s.before = func(string) {}
	}
	if s.survey == nil {
		s.survey = func(entries []driver.Surveyed) []driver.Surveyed { return entries }
	}
	return hookedSession{session, session.(driver.Surveyor), s}, nil
}

type hookedSession struct {
	driver.Session
	surveyor driver.Surveyor
	hooks    hookedStore
}

func (s hookedSession) EnterTagged(ctx context.Context, q driver.Queue, value []byte, tag uint32) (driver.Entry, []driver.Surveyed, error) {
	s.hooks.before("enter")
	own, _, err := s.surveyor.EnterTagged(ctx, q, value, tag)
	return own, nil, err
}

func (s hookedSession) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	s.hooks.before("survey")
	entries, err := s.surveyor.Survey(ctx, q)
	return s.hooks.survey(entries), err
}

func (s hookedSession) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	s.hooks.before("survey")
	entries, wait, err := s.surveyor.WatchSurvey(ctx, q)
	return s.hooks.survey(entries), wait, err
}

func (s hookedSession) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	s.hooks.before("read")
	return s.surveyor.Read(ctx, q, id)
}

func (s hookedSession) Await(ctx context.Context, other driver.Entry) error {
	s.hooks.before("await")
	return s.Session.Await(ctx, other)
}

func (s hookedSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	s.hooks.before("update")
	return s.Session.Update(ctx, own, value)
}

func (s hookedSession) Leave(ctx context.Context, own driver.Entry) error {
	s.hooks.before("leave")
	return s.Session.Leave(ctx, own)
}

func openHooked(t *testing.T, server *memory.Server, hooks hookedStore) *recipes.Client {
	var err error
	hooks.Store, err = memory.NewStore(server, &memory.Options{TTL: time.Hour})
	require.NoError(t, err)
	c, err := recipes.NewClient(hooks, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func newSemaphore(t *testing.T, c *recipes.Client, limit int) *recipes.Semaphore {
	s, err := c.Semaphore("pool", limit, nil)
	require.NoError(t, err)
	return s
}

// TestSemaphoreUtilization simulates a store on which waking one waiter after another would keep most permits idle.
func TestSemaphoreUtilization(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const limit, meanHold, warmUp, end = 500, time.Second, 2 * time.Second, 3 * time.Second
	latency := map[string]time.Duration{
		"enter": 5 * time.Millisecond, "update": 5 * time.Millisecond, "leave": 5 * time.Millisecond,
		"survey": 10 * time.Millisecond, "read": 2 * time.Millisecond, "await": 2 * time.Millisecond,
	}
	for _, tc := range []struct{ users, clients int }{{450, 450}, {1000, 10}, {1000, 1000}} {
		t.Run(fmt.Sprintf("%d users on %d clients", tc.users, tc.clients), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := memory.NewServer()
				var semaphores []*recipes.Semaphore
				var surveys, holds atomic.Int64
				for range tc.clients {
					c := openHooked(t, server, hookedStore{before: func(op string) {
						if op == "survey" {
							surveys.Add(1)
						}
						time.Sleep(latency[op])
					}})
					semaphores = append(semaphores, newSemaphore(t, c, limit))
				}
				ctx, cancel := context.WithTimeout(t.Context(), end)
				defer cancel()
				start := time.Now()
				var inUse, busy atomic.Int64
				var wg sync.WaitGroup
				for user := range tc.users {
					wg.Go(func() {
						for random := rand.New(rand.NewPCG(1, uint64(user))); ctx.Err() == nil; {
							hold, err := semaphores[user%tc.clients].Lock(ctx)
							if err != nil {
								assert.ErrorIs(t, err, context.DeadlineExceeded)
								return
							}
							holds.Add(1)
							assert.LessOrEqual(t, inUse.Add(1), int64(limit))
							from := max(time.Since(start), warmUp)
							retry.Sleep(ctx, meanHold/2+time.Duration(random.Int64N(int64(meanHold))))
							busy.Add(int64(max(0, min(time.Since(start), end)-from)))
							inUse.Add(-1)
							assert.NoError(t, hold.Unlock(t.Context()))
						}
					})
				}
				wg.Wait()
				share := float64(busy.Load()) / float64(end-warmUp) / float64(min(tc.users, limit))
				t.Logf("%.1f%% in use, %.1f surveys per hold", 100*share, float64(surveys.Load())/float64(holds.Load()))
				require.Greater(t, share, 0.9)
			})
		})
	}
}

func TestSemaphoreEntryLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		others := make([]driver.Surveyed, 9_998)
		for i := range others {
			others[i] = driver.Surveyed{ID: fmt.Sprint(i), Tag: 1}
		}
		c := openHooked(t, memory.NewServer(), hookedStore{survey: func(entries []driver.Surveyed) []driver.Surveyed {
			return append(others[:len(others):len(others)], entries...)
		}})
		s := newSemaphore(t, c, 9_999)
		hold := locktest.Lock(t, s.Lock)
		last := locktest.Async(t.Context(), s.Lock)
		synctest.Wait()

		for _, lock := range []func(context.Context) (*recipes.Hold, error){s.Lock, s.TryLock} {
			_, err := lock(t.Context())
			require.ErrorIs(t, err, recipes.ErrFull)
			require.ErrorContains(t, err, "the limit is 10000")
			synctest.Wait()
		}
		lock, err := c.Inspect(t.Context(), "pool")
		require.NoError(t, err)
		require.Len(t, lock.Entries, 2, "a refused caller leaves no entry")
		require.True(t, last.Waiting())
		locktest.Unlock(t, hold)
		locktest.Unlock(t, last.Granted(t))
	})
}

// TestSemaphoreHoldsAreSmall is not parallel, because it measures the heap.
func TestSemaphoreHoldsAreSmall(t *testing.T) {
	const limit = 500
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	c := open(t, memory.NewServer(), nil)
	defer c.Close()
	s, before := newSemaphore(t, c, limit), heap()
	for range limit {
		locktest.Lock(t, s.Lock) // the client keeps the hold
	}
	require.Less(t, (heap()-before)/limit, 5000, "bytes per hold, including the server's")
}
