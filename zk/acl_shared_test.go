package zk

import (
	"context"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// orderedClients returns an anonymous client that the root admits by its address, and an operator with a user.
func orderedClients(t *testing.T, s *zkserver.Server, query string) (pipeline, operator *recipes.Client, root string) {
	root = rootFor(t)
	pipeline = dial(t, urlFor(s, root), nil)
	locktest.Unlock(t, lock(t, pipeline, "deploy"))
	_, err := connectTo(t, s).SetACL(root, []gozk.ACL{{Scheme: "ip", ID: "127.0.0.1", Perms: gozk.PermAll}}, -1)
	require.NoError(t, err)
	return pipeline, dial(t, urlFor(s, root)+query, &Options{User: "ops", Password: "secret"}), root
}

// storeFreeze freezes a name without waiting for the clients that have read the freezes.
func storeFreeze(t *testing.T, c *recipes.Client, name string) {
	ctx, cancel := context.WithCancel(testCtx(t))
	defer cancel()
	frozen := locktest.Async(ctx, func(ctx context.Context) (recipes.FreezeResult, error) { return c.Freeze(ctx, name, nil) })
	eventually(t, "the freeze", func() bool {
		freezes, err := c.Freezes(ctx)
		return err == nil && len(freezes) == 1
	})
	cancel()
	frozen.Wait(t)
}

func queueOf(t *testing.T, c *recipes.Client) *recipes.Queue[int] {
	q, err := recipes.NewQueue[int](c, "mail", nil)
	require.NoError(t, err)
	return q
}

func testOtherUsersObeyOperators(t *testing.T, s *zkserver.Server) {
	pipeline, operator, _ := orderedClients(t, s, "")
	ctx, hold := testCtx(t), lock(t, pipeline, "deploy")
	context.AfterFunc(hold.Context(), func() { _ = hold.Unlock(ctx) }) // it returns the cause, which is checked below
	held, err := operator.Inspect(ctx, "deploy")
	require.NoError(t, err)
	require.NoError(t, operator.Break(ctx, "deploy", held.Entries[0], "stuck"))
	require.Equal(t, "stuck", locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostBroken).Why)

	storeFreeze(t, operator, "deploy")
	freezes, err := pipeline.Freezes(ctx)
	require.NoError(t, err)
	require.Len(t, freezes, 1)
	require.NoError(t, pipeline.NoteAct(ctx, recipes.Act{Do: recipes.ActOverride, Kind: recipes.KindLock, Name: "deploy"}))

	require.NoError(t, queueOf(t, operator).Pause(ctx, nil))
	pause, err := queueOf(t, pipeline).Paused(ctx)
	require.NoError(t, err)
	require.NotNil(t, pause)

	private, err := recipes.NewRegister[int](operator, "private")
	require.NoError(t, err)
	_, err = private.Update(ctx, func(int) (int, error) { return 1, nil })
	require.NoError(t, err)
	_, err = pipeline.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindRegister}, Name: "private"})
	require.ErrorIs(t, err, recipes.ErrDenied, "other nodes stay private")
}

func testUnreadableOrdersDeny(t *testing.T, s *zkserver.Server) {
	pipeline, operator, root := orderedClients(t, s, "?acl=auth::cdrwa")
	ctx, q := testCtx(t), queueOf(t, pipeline)
	_, err := q.Put(ctx, 1, nil)
	require.NoError(t, err)
	item, err := q.Take(ctx) // creates claim/, so that only the pause is unreadable
	require.NoError(t, err)
	require.NoError(t, item.Ack(ctx))
	require.NoError(t, queueOf(t, operator).Pause(ctx, nil))
	_, err = q.Put(ctx, 2, nil)
	require.NoError(t, err)
	late := dial(t, urlFor(s, root), nil)
	_, err = queueOf(t, late).Take(ctx)
	require.ErrorIs(t, err, recipes.ErrDenied)

	control, err := recipes.NewRegisterIn[int](operator, driver.SpaceJobControl, "report")
	require.NoError(t, err)
	_, err = control.Update(ctx, func(int) (int, error) { return 1, nil })
	require.NoError(t, err)
	j, err := job.New(late, "report", &job.Options{Every: testwait.Timeout})
	require.NoError(t, err)
	require.ErrorIs(t, j.Run(ctx, func(context.Context, *job.Run) error { return nil }), recipes.ErrDenied)

	storeFreeze(t, operator, "other")
	_, err = mutexOf(t, dial(t, urlFor(s, root), nil), "deploy").Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "allow this client to read freeze/")
}
