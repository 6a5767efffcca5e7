package zk

import (
	"slices"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

func testUsersShareOnlyTheirSpaces(t *testing.T, s *zkserver.Server) {
	ctx, root, admin := testCtx(t), rootFor(t), connectTo(t, s)
	require.NoError(t, admin.AddAuth("digest", []byte("admin:secret")))
	create := func(node string, writers ...string) {
		acl := gozk.DigestACL(gozk.PermAll, "admin", "secret")
		for _, user := range []string{"producer", "worker", "viewer"} {
			perms := int32(gozk.PermRead)
			if slices.Contains(writers, user) {
				perms = gozk.PermAll
			}
			acl = append(acl, gozk.DigestACL(perms, user, "secret")...)
		}
		_, err := admin.Create(node, nil, 0, acl)
		require.NoError(t, err)
	}
	create(root)
	create(root+"/item", "producer", "worker")
	for _, space := range []string{"claim", "turn", "lock"} {
		create(root+"/"+space, "worker")
	}
	createAll(t, admin, nil, root+"/register")
	as := func(user string) *recipes.Client {
		return dial(t, urlFor(s, root), &Options{User: user, Password: "secret"})
	}
	producer, worker, viewer := as("producer"), as("worker"), as("viewer")

	for i := range 2 {
		_, err := queueOf(t, producer).Put(ctx, i, nil)
		require.NoError(t, err)
	}
	item, err := queueOf(t, worker).Take(ctx)
	require.NoError(t, err)
	hold := lock(t, worker, "deploy")
	objects, err := viewer.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 2)
	require.Equal(t, worker.Owner().PID, objects[0].Entries[0].Owner.PID)
	require.NoError(t, item.Ack(ctx))
	require.NoError(t, hold.Unlock(ctx))

	_, err = mutexOf(t, producer, "deploy").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrDenied, "the worker has created the lock's node")
	require.ErrorIs(t, viewer.Remove(ctx, recipes.KindQueue, "mail"), recipes.ErrDenied)

	private, err := recipes.NewRegister[int](worker, "private")
	require.NoError(t, err)
	_, err = private.CompareAndSwap(ctx, 0, 1)
	require.NoError(t, err)
	_, err = viewer.Objects(ctx, recipes.Filter{Name: "private"})
	require.ErrorIs(t, err, recipes.ErrDenied, "an open space does not expose new nodes")
}
