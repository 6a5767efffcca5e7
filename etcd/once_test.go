package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

func TestOnceWithNoRoomForItsReads(t *testing.T) {
	t.Parallel()
	c := dial(t, "etcd://"+etcdtest.StartInstalled(t, "--max-txn-ops", "6"), nil)
	once, err := recipes.NewOnce[string](c, "pay", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	for _, result := range []string{"first", "second"} {
		got, err := once.Do(testwait.Context(t), "key", func(context.Context, *recipes.Hold) (string, error) { return result, nil })
		require.NoError(t, err)
		require.Equal(t, "first", got)
	}
}

// A role that may lock a key, but not read the state of its Once, must not be told that it cannot lock.
func TestOnceWithPrefixPermissions(t *testing.T) {
	t.Parallel()
	server, ctx := startAuthServer(t, 0), testwait.Context(t)
	root := rootClient(t, server)
	grant := func(from, to string) {
		_, err := root.RoleGrantPermission(ctx, "team", from, to, clientv3.PermissionType(clientv3.PermReadWrite))
		require.NoError(t, err)
	}
	grant("/narrow/", "/narrow/once-retention/")
	grant("/narrow/once-retention0", "/narrow0")
	o := teamOptions()
	o.Root, o.Client.Trace = "/narrow", &recipes.Trace{Warned: func(context.Context, error) {}}
	once, err := recipes.NewOnce[int](dial(t, "etcd://"+server.Addr(), o), "pay", &recipes.OnceOptions{Retention: time.Hour})
	require.NoError(t, err)
	runs := 0
	do := func() (int, error) {
		return once.Do(ctx, "key", func(context.Context, *recipes.Hold) (int, error) { runs++; return runs, nil })
	}
	_, err = do()
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.NotContains(t, err.Error(), "permission for once/")
	require.Zero(t, runs)

	grant("/narrow/once-retention/", "/narrow/once-retention0")
	for range 2 {
		result, err := do()
		require.NoError(t, err)
		require.Equal(t, 1, result)
	}
}
