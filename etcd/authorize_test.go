package etcd_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

// TestReadOnlyUserChangesNothing uses the installed server, which usually does not authorize nested transactions.
func TestReadOnlyUserChangesNothing(t *testing.T) {
	t.Parallel()
	addr, ctx := etcdtest.StartInstalled(t, "--bcrypt-cost=4"), testwait.Context(t)
	root := secure(t, addr)
	addRole(t, root, "viewer", permission.Etcd().Needs(permission.View))
	admin, c := dial(t, "etcd://root:rootpw@"+addr+"/viewer", nil), dial(t, "etcd://viewer:secret@"+addr+"/viewer", nil)
	one := func(context.Context, *recipes.Hold) (int, error) { return 1, nil }
	limit := &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(1)}, Timeout: waitTimeout}
	must(must(recipes.NewQueue[int](admin, "x", nil)).PutMany(ctx, []recipes.PutItem[int]{{Options: recipes.PutOptions{ID: "a"}}, {Value: 2}, {Value: 3}}))
	must(must(recipes.NewRegister[int](admin, "x")).CompareAndSwap(ctx, 0, 1))
	must(must(admin.Counter("x")).Add(ctx, 1))
	must(must(admin.Latch("x", 2)).CountDown(ctx))
	must(must(recipes.NewOnce[int](admin, "x", nil)).Do(ctx, "a", one))
	must(ratelimit.Take(ctx, admin, "x", "a", 1, limit))
	require.NoError(t, must(admin.Barrier("x")).Set(ctx))
	require.NoError(t, must(admin.Semaphore("x", 2, nil)).SetLimit(ctx, 2))
	hold := must(admin.AcquireDetached(ctx, "held", time.Hour, &recipes.DetachedOptions{ID: "run"}))
	holder, q := must(c.Inspect(ctx, "held")).Entries[0], must(recipes.NewQueue[int](c, "x", nil))
	writes := map[string]func() error{
		"lock":    func() error { return errorOf(must(c.Mutex("x", nil)).Lock(ctx)) },
		"acquire": func() error { return errorOf(c.AcquireDetached(ctx, "x", time.Hour, nil)) },
		"renew":   func() error { return errorOf(c.RenewDetached(ctx, hold.Key, 2*time.Hour)) },
		"release": func() error { return errorOf(c.ReleaseDetached(ctx, hold.Key)) },
		"cancel":  func() error { _, _, err := c.CancelDetached(ctx, "run", "held"); return err },
		"break":   func() error { return c.Break(ctx, "held", holder, "stuck") },
		"evict":   func() error { return c.BreakNow(ctx, "held", holder, "stuck") },
		"freeze":  func() error { return errorOf(c.Freeze(ctx, "x", nil)) },
		"put":     func() error { return errorOf(q.PutMany(ctx, []recipes.PutItem[int]{{Value: 4}, {Value: 5}})) },
		"take":    func() error { return errorOf(q.Take(ctx)) },
		"drop":    func() error { return q.Remove(ctx, "a") },
		"pause":   func() error { return q.Pause(ctx, nil) },
		"add":     func() error { return errorOf(must(c.Counter("x")).Add(ctx, 1)) },
		"once":    func() error { return errorOf(must(recipes.NewOnce[int](c, "x", nil)).Do(ctx, "b", one)) },
		"forget":  func() error { return errorOf(c.RemoveOnceResult(ctx, "x", "a")) },
		"join":    func() error { return errorOf(must(c.Group("x")).Join(ctx, nil)) },
		"job": func() error {
			return must(job.New(c, "y", &job.Options{Every: time.Hour})).Run(ctx, func(context.Context, *job.Run) error { return nil })
		},
		"limit":   func() error { return errorOf(ratelimit.Take(ctx, c, "x", "b", 1, limit)) },
		"unlimit": func() error { return ratelimit.Remove(ctx, c, "x") },
	}
	for _, kind := range []recipes.Kind{
		recipes.KindQueue, recipes.KindRegister, recipes.KindCounter, recipes.KindLatch, recipes.KindBarrier, recipes.KindOnce, recipes.KindSemaphore,
	} {
		writes["remove "+string(kind)] = func() error { return c.Remove(ctx, kind, "x") }
	}
	require.NoError(t, admin.Close())
	before := must(root.Get(ctx, "/")).Header.Revision
	for name, write := range writes {
		assert.ErrorIs(t, write(), recipes.ErrDenied, name)
		require.Equal(t, before, must(root.Get(ctx, "/")).Header.Revision, name)
	}
}

// TestNestedOperationsAreAuthorized gives a user one prefix, and nests each kind of access to another.
func TestNestedOperationsAreAuthorized(t *testing.T) {
	t.Parallel()
	addr, ctx := etcdtest.StartInstalled(t, "--bcrypt-cost=4"), testwait.Context(t)
	must(secure(t, addr).RoleGrantPermission(ctx, "team", "/shared/team-", "/shared/team.", clientv3.PermissionType(clientv3.PermReadWrite)))
	raw := must(clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "team", Password: "secret", Logger: zap.NewNop()}))
	defer raw.Close()
	kv := etcd.Authorized(raw)
	for _, op := range []func(key string) clientv3.Op{
		func(key string) clientv3.Op { return clientv3.OpGet(key) },
		func(key string) clientv3.Op { return clientv3.OpPut(key, "") },
		func(key string) clientv3.Op { return clientv3.OpDelete(key) },
		func(key string) clientv3.Op {
			return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.Version(key), "=", 0)}, nil, nil)
		},
	} {
		nest := func(keys ...string) error {
			var ops []clientv3.Op
			for _, key := range keys {
				ops = append(ops, clientv3.OpTxn(nil, nil, []clientv3.Op{op(key)}))
			}
			return errorOf(kv.Do(ctx, clientv3.OpTxn(nil, ops, nil)))
		}
		require.NoError(t, nest("/shared/team-a", "/shared/team-b", "/team/a"))
		require.ErrorIs(t, nest("/shared/team-a", "/shared/vault"), rpctypes.ErrPermissionDenied)
		require.ErrorIs(t, nest("/team/a", "/vault/a"), rpctypes.ErrPermissionDenied)
		var many []string
		for i := range 120 { // the guards must not add to the default limit of 128 operations
			many = append(many, fmt.Sprintf("/team/%d/value", i))
		}
		require.NoError(t, nest(many...))
	}
}
