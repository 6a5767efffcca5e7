package etcd_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func awaitWaiterCount(t *testing.T, c *recipes.Client, name string, n int) {
	t.Helper()
	testwait.Eventually(t, "the waiters", func() bool {
		lock, err := c.Inspect(t.Context(), name)
		return err == nil && len(lock.Entries) == 1+n
	})
}

// The read after a handoff has the priorities, unless the queue is too long for it.
func TestHandoffSeesEveryCandidate(t *testing.T) {
	t.Parallel()
	c := dial(t, "etcd://"+etcdtest.Start(t).Addr(), nil)
	for _, ordinary := range []int{2, 40} {
		name := fmt.Sprint("leader", ordinary)
		ctx, cancel := context.WithCancel(testwait.Context(t))
		campaign := func(priority int) *locktest.Attempt[*election.Lead] {
			e, err := election.New(c, name, &election.Options{Priority: priority})
			require.NoError(t, err)
			return locktest.Async(ctx, func(ctx context.Context) (*election.Lead, error) { return e.Campaign(ctx, "") })
		}
		lead := campaign(0).Granted(t)
		for range ordinary {
			campaign(0)
		}
		awaitWaiterCount(t, c, name, ordinary)
		preferred := campaign(1)
		awaitWaiterCount(t, c, name, ordinary+1)
		require.NoError(t, lead.Resign(ctx))
		preferred.Granted(t)
		cancel()
	}
}

func TestHandoffListingIsUsedOnce(t *testing.T) {
	t.Parallel()
	c, ctx := dial(t, "etcd://"+etcdtest.Start(t).Addr(), nil), testwait.Context(t)
	join := func(name string) *locktest.Attempt[*recipes.Hold] {
		m, err := c.Mutex(name, &recipes.MutexOptions{Kind: recipes.KindElection})
		require.NoError(t, err)
		return locktest.Async(ctx, m.Lock)
	}
	waiters := func(h *recipes.Hold) int {
		entries, err := h.Waiters(ctx)
		require.NoError(t, err)
		return len(entries)
	}
	other, first := join("other").Granted(t), join("leader").Granted(t)
	join("other")
	next := join("leader")
	awaitWaiterCount(t, c, "leader", 1)
	awaitWaiterCount(t, c, "other", 1)
	locktest.Unlock(t, first)
	hold := next.Granted(t)
	require.Equal(t, 1, waiters(other), "another lock")
	require.Zero(t, waiters(hold))
	join("leader")
	awaitWaiterCount(t, c, "leader", 1)
	require.Equal(t, 1, waiters(hold))
}
