package console

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func takeFor(name string, key int) string { return fmt.Sprintf(`{"name": %q, "key": %d}`, name, key) }

// refusedAfter checks that a take fails because of an outage, and returns how long that took.
func (r replica) refusedAfter(body string) time.Duration {
	start := time.Now()
	requireProblem(r.t, r.post("take", body), 503, "unavailable")
	return time.Since(start)
}

func TestTakeWaitsThroughAnElectionButNotAnOutage(t *testing.T) {
	simulateReplica(t, nil, func(t *testing.T, r replica) {
		for _, name := range []string{"api", "other"} {
			must(ratelimit.Set(t.Context(), r.client, name, ratelimit.Config{Rate: ratelimit.PerSecond(10)}))
		}
		r.link.StallBoth()
		time.AfterFunc(2200*time.Millisecond, r.link.Resume)
		require.Equal(t, 200, r.post("take", takeFor("api", 0)).Status)

		r.link.StallBoth()
		require.Equal(t, ratelimit.DefaultTimeout, r.refusedAfter(takeFor("api", 1)))
		for key := range 5 {
			require.Zero(t, r.refusedAfter(takeFor("api", key))+r.refusedAfter(takeFor("other", key)))
			time.Sleep(10 * time.Second)
		}
		r.link.Resume()
		time.Sleep(2 * time.Second)
		require.Equal(t, 200, r.post("take", takeFor("other", 4)).Status)
	})
}

func TestTakeStopsWaitingForAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		r := replica{t: t, client: must(memory.Open(server, nil))}
		t.Cleanup(func() { r.client.Close() })
		var recovered atomic.Bool
		r.Console = must(New([]Backend{{Name: "prod", Client: r.client, LockAPI: func(ctx context.Context) (*recipes.Client, error) {
			for !recovered.Load() {
				if err := retry.Sleep(ctx, time.Second); err != nil {
					return nil, err
				}
			}
			return memory.Open(server, nil)
		}}}, nil))
		runConsole(t, r.Console)
		must(ratelimit.Set(t.Context(), r.client, "api", ratelimit.Config{Rate: ratelimit.PerSecond(10)}))

		require.Equal(t, ratelimit.DefaultTimeout, r.refusedAfter(takeFor("api", 0)))
		for key := range 5 {
			require.LessOrEqual(t, r.refusedAfter(takeFor("api", key)), 100*time.Millisecond)
			time.Sleep(7 * time.Second)
		}
		recovered.Store(true)
		time.Sleep(time.Second)
		require.Equal(t, 200, r.post("take", takeFor("api", 0)).Status)
	})
}
