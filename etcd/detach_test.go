package etcd_test

import (
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func TestDetachedHoldLeavesNoLeases(t *testing.T) {
	t.Parallel()
	server, c := startAndDial(t)
	ctx := testwait.Context(t)
	hold := detachtest.First(t, c, "released")
	var wg sync.WaitGroup
	for i := range 10 {
		wg.Go(func() {
			_, err := c.RenewDetached(ctx, hold.Key, time.Duration(i+1)*30*time.Minute)
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	_, err := c.ReleaseDetached(ctx, hold.Key)
	require.NoError(t, err)

	detachtest.First(t, c, "broken")
	broken, err := c.Inspect(ctx, "broken")
	require.NoError(t, err)
	require.NoError(t, c.BreakNow(ctx, "broken", broken.Entries[0], "stuck"))
	require.NoError(t, c.Close())
	leases, err := server.Client(t).Leases(ctx)
	require.NoError(t, err)
	require.Empty(t, leases.Leases)
}

// TestRestartDoesNotExtendDetachedHold backdates an expiry, which stands for both wrong clocks and the passage of time.
func TestRestartDoesNotExtendDetachedHold(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.DirectAddr(), nil)
	ctx, kv := testwait.Context(t), server.Client(t)
	overdue := detachtest.First(t, c, "overdue")
	stored, err := kv.Get(ctx, "/lockctl/lock/overdue/", clientv3.WithPrefix())
	require.NoError(t, err)
	backdated := regexp.MustCompile(`"etcd_until":\d+`).ReplaceAllString(string(stored.Kvs[0].Value), `"etcd_until":1`)
	rewrite(t, kv, "/lockctl", string(stored.Kvs[0].Key), backdated)
	valid := detachtest.First(t, c, "valid")
	_, err = mutex(t, c, "overdue").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld, "clocks alone must not end a hold")

	server.Restart(t)
	c = dial(t, "etcd://"+server.DirectAddr(), nil)
	unlock(t, lock(t, c, "overdue"))
	_, err = c.RenewDetached(testwait.Context(t), overdue.Key, time.Hour)
	require.ErrorIs(t, err, recipes.ErrLost)
	_, err = c.RenewDetached(testwait.Context(t), valid.Key, time.Second)
	require.NoError(t, err)
}
