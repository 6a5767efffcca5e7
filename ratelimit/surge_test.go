package ratelimit

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

// surge sends calls for one key to 32 processes in turn, and returns the number of commits and the key's state.
func surge(t *testing.T, c Config, calls int, interval time.Duration) (commits int, state State) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		fleet := newFleet(t, server, rand.Uint64(), 32, 200*time.Microsecond, c)
		var wg sync.WaitGroup
		for i := range calls {
			wg.Go(func() {
				d, err := fleet[i%len(fleet)].Allow(t.Context(), "")
				assert.NoError(t, err)
				assert.True(t, d.OK)
			})
			time.Sleep(interval)
		}
		wg.Wait()
		var err error
		commits = server.Counts().Commits
		state, err = Inspect(t.Context(), fleet[0].client, "api")
		require.NoError(t, err)
	})
	return commits, state
}

func TestSurgeCostsAboutOneCommitPerProcess(t *testing.T) {
	commits, _ := surge(t, Config{Rate: PerSecond(5000)}, 500, 50*time.Microsecond)
	t.Log(commits, "commits")
	require.Less(t, commits, 56)
}

func TestSurgeNeedsContentionAndBudget(t *testing.T) {
	_, state := surge(t, Config{Rate: PerSecond(5000)}, 20, 200*time.Millisecond)
	require.Zero(t, state.Out(), "a quiet key")
	for _, c := range []Config{{Rate: PerSecond(5000), Mode: Exact}, {Rate: Rate{5000, time.Hour}, Burst: 5000}, {Rate: PerSecond(50)}} {
		_, state := surge(t, c, 3, 0)
		require.Zero(t, state.Out(), c)
	}
}
