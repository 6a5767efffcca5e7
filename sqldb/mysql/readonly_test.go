package mysql_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

func TestAdministratorCannotLockOnDemotedPrimary(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	d, ctx := newTestDB(t, server), testwait.Context(t)
	full, leases := dialRecipes(t, d.url("root"), nil), dial(t, d.url("root"))
	ops := d.ops(t, "root")
	require.NoError(t, ops.OpenSession(ctx, "held", time.Hour))
	held, err := leases.AcquireDetached(ctx, "held", time.Hour, nil)
	require.NoError(t, err)

	server.Exec(t, "SET GLOBAL read_only = ON")
	brief := func() context.Context {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		t.Cleanup(cancel)
		return ctx
	}
	_, queued := ops.Enter(ctx, txstore.Enter{Session: "held", Sequence: 1, Queue: driver.Queue{Space: driver.SpaceLock, Name: "a"}, ID: "a"})
	_, leased := newMutex(t, leases, "b").TryLock(brief())
	_, renewed := leases.RenewDetached(brief(), held.Key, time.Hour)
	for _, err := range []error{queued, leased, renewed} {
		require.ErrorContains(t, err, "read-only")
	}
	_, err = ops.Renew(ctx, "held", time.Hour)
	require.ErrorIs(t, err, sqldb.ErrReadOnly)
	objects, err := leases.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1)

	server.Exec(t, "SET GLOBAL read_only = OFF")
	locktest.Unlock(t, locktest.Lock(t, queuedMutex(t, full, "c").Lock))
	locktest.Unlock(t, locktest.Lock(t, newMutex(t, leases, "d").Lock))
}
