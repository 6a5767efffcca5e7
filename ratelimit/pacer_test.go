package ratelimit

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A backloggedStore answers reads at once, but its writes wait in a queue, as on a busy database.
type backloggedStore struct {
	driver.Store
	delay time.Duration
}

func (s backloggedStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	time.Sleep(s.delay)
	return s.Store.Swap(ctx, old, value)
}

// Processes that call back to back share the store's writes, and waste few of them.
func TestSlowWritesStarveNoProcess(t *testing.T) {
	const delay, writes = 80 * time.Millisecond, 600
	for processes, minEach := range map[int]int{1: writes * 9 / 10, 4: writes / 16} {
		t.Run(strconv.Itoa(processes), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				server := memory.NewServer()
				var wg sync.WaitGroup
				for i := range processes {
					client := clientOf(t, backloggedStore{newSlowStore(newStore(t, server, nil), uint64(i), time.Millisecond), delay})
					l := mustNew(t, client, &Options{Config: Config{Rate: PerSecond(1000), Mode: Exact}})
					t.Cleanup(func() {
						require.NoError(t, l.Close(context.Background()))
						require.NoError(t, client.Close())
					})
					wg.Go(func() {
						admitted := 0
						for start := time.Now(); time.Since(start) < writes*delay; admitted++ {
							if _, err := l.Wait(t.Context(), ""); !assert.NoError(t, err) {
								return
							}
						}
						assert.GreaterOrEqual(t, admitted, minEach)
					})
				}
				wg.Wait()
			})
		})
	}
}
