package election_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestCandidateAwaitsASlowRivalAfterAFreeze checks that the first candidate neither leads nor keeps rejoining the queue meanwhile.
func TestCandidateAwaitsASlowRivalAfterAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, slow := memory.NewServer(), &memory.Link{}
		open := func(link *memory.Link) *recipes.Client {
			c, err := memory.Open(server, &memory.Options{Link: link, TTL: time.Minute})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return c
		}
		campaign := func(link *memory.Link, priority int) *locktest.Attempt[*election.Lead] {
			defer synctest.Wait()
			e, err := election.New(open(link), "leader", &election.Options{Priority: priority})
			require.NoError(t, err)
			return locktest.Async(t.Context(), func(ctx context.Context) (*election.Lead, error) { return e.Campaign(ctx, "") })
		}
		operator := open(nil)
		_, err := operator.Freeze(t.Context(), "leader", nil)
		require.NoError(t, err)
		low, high := campaign(nil, 0), campaign(slow, 10)
		slow.StallBoth()
		_, err = operator.Unfreeze(t.Context(), "leader", "")
		require.NoError(t, err)
		advance(5 * time.Second)
		require.True(t, low.Waiting())
		slow.Resume()
		advance(5 * time.Second)
		require.True(t, low.Waiting() && !high.Waiting())
	})
}
