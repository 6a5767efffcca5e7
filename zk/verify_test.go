package zk

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// The TTL is so long that no renewal reveals the deletion.
func testNewLeaderNoticesDeletion(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	e, err := election.New(dial(t, urlFor(s, root), nil), "indexer", nil)
	require.NoError(t, err)
	for _, proclamations := range []int{0, 3} {
		lead, err := e.Campaign(testCtx(t), "first")
		require.NoError(t, err)
		for range proclamations {
			eventually(t, "the leader to watch its node", func() bool { // which the proclamation fires
				entry, err := lead.Hold().Pin()
				return err == nil && entry.Handle.(*ownNode).verified.Load() != nil
			})
			require.NoError(t, lead.Proclaim(testCtx(t), "next"))
		}
		nodes, _, err := admin.Children(queueDir(root, "indexer"))
		require.NoError(t, err)
		require.NoError(t, admin.Delete(queueDir(root, "indexer")+"/"+nodes[0], anyVersion))
		testwait.Await(t, lead.Context().Done(), "the leader to notice")
		locktest.RequireLost(t, context.Cause(lead.Context()), recipes.LostBroken)
	}
}
