package zk

import (
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

const guardedNode = "/guarded"

// GuardedWrite implements recipetest.Guarder.
func (h *harness) GuardedWrite(t testing.TB, value string, holds ...*recipes.Hold) bool {
	t.Helper()
	h.guardedOnce.Do(func() { createAll(t, h.admin, nil, guardedNode) })
	return guardedSet(t, h.admin, value, holds...)
}

func guardedSet(t testing.TB, conn *gozk.Conn, value string, holds ...*recipes.Hold) bool {
	t.Helper()
	var ops []any
	for _, hold := range holds {
		guard, err := Guard(hold)
		require.NoError(t, err)
		ops = append(ops, guard)
	}
	results, err := conn.Multi(append(ops, &gozk.SetDataRequest{Path: guardedNode, Data: []byte(value), Version: anyVersion})...)
	if err == nil {
		return true
	}
	require.ErrorIs(t, err, gozk.ErrNoNode)
	require.Len(t, results, len(holds)+1)
	for _, result := range results[:len(holds)] {
		if result.Error != nil { // the first hold that has ended
			require.ErrorIs(t, result.Error, gozk.ErrNoNode)
			return false
		}
	}
	t.Fatal("the transaction failed, but not on a guard")
	return false
}

func TestGuardRejectsInvalidHold(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	hold := lock(t, client, "job")
	for _, hold := range []*recipes.Hold{nil, hold} { // no hold, and another driver's hold
		_, err := Guard(hold)
		requireInvalid(t, err, "hold")
	}
	require.NoError(t, hold.Unlock(testCtx(t)))
	require.NoError(t, client.Close())
}

func testGuardNeedsReadAccess(t *testing.T, s *zkserver.Server) {
	owner := dial(t, urlFor(s, rootFor(t)), &Options{User: "owner", Password: "secret"})
	hold := lock(t, owner, "private")
	guard, err := Guard(hold)
	require.NoError(t, err)
	conn := connectTo(t, s)
	_, err = conn.Multi(guard)
	require.ErrorIs(t, err, gozk.ErrNoAuth)
	require.NoError(t, conn.AddAuth("digest", []byte("owner:secret")))
	_, err = conn.Multi(guard)
	require.NoError(t, err)
	require.NoError(t, hold.Unlock(testCtx(t)))
	_, err = conn.Multi(guard)
	require.ErrorIs(t, err, gozk.ErrNoNode)
}

func testGuardFencesFormerLeader(t *testing.T, s *zkserver.Server) {
	conn := connectTo(t, s)
	createAll(t, conn, nil, guardedNode)
	e, err := election.New(dial(t, urlFor(s, rootFor(t)), nil), "scheduler", nil)
	require.NoError(t, err)
	lead, err := e.Campaign(testCtx(t), "a")
	require.NoError(t, err)
	require.NoError(t, lead.Proclaim(testCtx(t), "b"))
	require.True(t, guardedSet(t, conn, "leads", lead.Hold()))
	require.NoError(t, lead.Resign(testCtx(t)))
	require.False(t, guardedSet(t, conn, "resigned", lead.Hold()))
}
