package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestUserWithPrefixPermissions grants only the prefixes that locks have always needed.
func TestUserWithPrefixPermissions(t *testing.T) {
	t.Parallel()
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root := rootClient(t, server)
	for _, space := range []string{"", "lock/", "session/", "tail/", "inbox/"} {
		prefix, permission := "/narrow/"+space, clientv3.PermReadWrite
		if space == "" {
			permission = clientv3.PermRead
		}
		_, err := root.RoleGrantPermission(ctx, "team", prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(permission))
		require.NoError(t, err)
	}
	var warning error
	o := teamOptions()
	o.Root, o.Client.Trace = "/narrow", &recipes.Trace{Warned: func(_ context.Context, err error) { warning = err }}
	o.Client.BreakGrace = waitTimeout
	c := dial(t, "etcd://"+server.Addr(), o)
	hold := lock(t, c, "job")
	context.AfterFunc(hold.Context(), func() { _ = hold.Unlock(ctx) }) // Break would otherwise wait for a timer
	state, err := c.Inspect(ctx, "job")
	require.NoError(t, err)
	require.NoError(t, c.Break(ctx, "job", state.Entries[0], "stuck"))
	require.ErrorIs(t, warning, recipes.ErrDenied)
	require.ErrorContains(t, warning, "permission for act/ under /narrow/")
}
