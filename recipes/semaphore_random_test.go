package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestSemaphoreRandomUse mixes waits, timeouts, tries, mutexes and changes of the limit, with random delays before
// requests. The limit must hold, and no waiter may miss its wake-up.
func TestSemaphoreRandomUse(t *testing.T) {
	t.Parallel()
	for seed := range uint64(soak.Or(12, 400)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { useSemaphoreRandomly(t, seed) })
		})
	}
}

func useSemaphoreRandomly(t *testing.T, seed uint64) {
	const minLimit, maxLimit, maxPermits, users, turns = 60, 80, 12, 40, 6
	withMutex, clients := seed%2 == 0, []int{1, 4, users}[seed%3]
	server := memory.NewServer()
	var inUse atomic.Int64
	var semaphores []*recipes.Semaphore
	var mutexes []*recipes.Mutex
	for range clients {
		c := openHooked(t, server, hookedStore{before: func(string) { time.Sleep(rand.N(10 * time.Millisecond)) }})
		s := newSemaphore(t, c, 0)
		require.NoError(t, s.SetLimit(t.Context(), maxLimit))
		m, err := c.Mutex("pool", nil)
		require.NoError(t, err)
		semaphores, mutexes = append(semaphores, s), append(mutexes, m)
	}
	for !withMutex && inUse.Load() < minLimit-maxPermits {
		_, err := semaphores[0].Lock(t.Context())
		require.NoError(t, err)
		inUse.Add(1)
	}
	turn := func(random *rand.Rand, s *recipes.Semaphore, m *recipes.Mutex) (hold *recipes.Hold, permits int, err error) {
		permits = 1 + random.IntN(1+random.IntN(maxPermits))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		switch n := random.IntN(20); {
		case n == 0:
			return nil, 0, s.SetLimit(ctx, minLimit+random.IntN(maxLimit-minLimit+1))
		case n == 1 && withMutex:
			hold, err = m.Lock(ctx)
			return hold, maxLimit, err
		case n < 4:
			hold, err = s.TryAcquire(ctx, permits)
		case n < 8:
			ctx, cancel := context.WithTimeout(ctx, time.Duration(random.IntN(100))*time.Millisecond)
			defer cancel()
			hold, err = s.Acquire(ctx, permits)
		default:
			hold, err = s.Acquire(ctx, permits)
			return hold, permits, err
		}
		if errors.Is(err, recipes.ErrHeld) || errors.Is(err, context.DeadlineExceeded) {
			err = nil
		}
		return hold, permits, err
	}
	var wg sync.WaitGroup
	for user := range users {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(seed, uint64(user)))
			for range turns {
				hold, permits, err := turn(random, semaphores[user%clients], mutexes[user%clients])
				assert.NoError(t, err)
				if hold != nil {
					assert.LessOrEqual(t, inUse.Add(int64(permits)), int64(maxLimit))
					time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
					inUse.Add(-int64(permits))
					assert.NoError(t, hold.Unlock(t.Context()))
				}
			}
		})
	}
	wg.Wait()
}
