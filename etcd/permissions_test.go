package etcd_test

import (
	"context"
	"testing"
	"time"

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
	require.ErrorContains(t, warning, "permission for /narrow/act/")
}

// TestUnreadableStateIsDenied checks that a role never acts as if there were no freeze, or no work under a detached hold.
func TestUnreadableStateIsDenied(t *testing.T) {
	t.Parallel()
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root := rootClient(t, server)
	grant := func(permission clientv3.PermissionType, spaces ...string) {
		for _, space := range spaces {
			_, err := root.RoleGrantPermission(ctx, "team", "/narrow/"+space, clientv3.GetPrefixRangeEnd("/narrow/"+space), permission)
			require.NoError(t, err)
		}
	}
	grant(clientv3.PermissionType(clientv3.PermReadWrite), "lock/", "session/", "tail/")
	_, err := root.RoleGrantPermission(ctx, "team", "/narrow/", "", clientv3.PermissionType(clientv3.PermRead)) // all that Dial checks
	require.NoError(t, err)
	o := teamOptions()
	o.Root, o.Client.Trace = "/narrow", &recipes.Trace{Warned: func(context.Context, error) {}}
	c := dial(t, "etcd://"+server.Addr(), o)
	_, err = c.AcquireDetached(ctx, "deploy", time.Hour, nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "allow this client to read freeze/")

	grant(clientv3.PermissionType(clientv3.PermRead), "freeze/")
	hold, err := c.AcquireDetached(ctx, "deploy", time.Hour, nil)
	require.NoError(t, err)
	_, err = c.AttachDetached(ctx, hold.Key, 0)
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = c.ReleaseDetached(ctx, hold.Key)
	require.ErrorIs(t, err, recipes.ErrDenied)

	grant(clientv3.PermissionType(clientv3.PermRead), "inbox/")
	released, err := c.ReleaseDetached(ctx, hold.Key)
	require.NoError(t, err)
	require.True(t, released)
}

// TestPartialReaderGetsNoListing lets a user read all but one of the spaces of each listing.
func TestPartialReaderGetsNoListing(t *testing.T) {
	t.Parallel()
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root, read := rootClient(t, server), clientv3.PermissionType(clientv3.PermRead)
	must(root.RoleGrantPermission(ctx, "team", "/narrow/", "", read)) // all that Dial checks
	grant := func(spaces ...string) {
		for _, space := range spaces {
			must(root.RoleGrantPermission(ctx, "team", "/narrow/"+space+"/", "/narrow/"+space+"0", read))
		}
	}
	grant("once", "result", "item", "turn")
	c := dial(t, "etcd://team:secret@"+server.Addr()+"/narrow", nil)
	for kind, space := range map[recipes.Kind]string{recipes.KindOnce: "once-retention", recipes.KindQueue: "claim"} {
		filter := recipes.Filter{Kinds: []recipes.Kind{kind}}
		_, err := c.Objects(ctx, filter)
		require.ErrorIs(t, err, recipes.ErrDenied)
		require.ErrorContains(t, err, "read permission for /narrow/"+space+"/")
		grant(space)
		must(c.Objects(ctx, filter))
	}
	require.ErrorIs(t, errorOf(c.Objects(ctx, recipes.Filter{})), recipes.ErrDenied)
}
