package etcd_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
)

// TestCloseRemovesSession checks that a held lock is free by the time Close returns, and that a session without locks
// is removed soon afterward.
func TestCloseRemovesSession(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	ctx := context.Background()
	open := func() (end func() error, unlock func(context.Context) error) {
		c, err := etcd.Dial(ctx, "etcd://"+server.Addr(), &etcd.Options{TTL: time.Hour})
		require.NoError(t, err)
		hold := lock(t, mutex(t, c, "job"))
		return c.Close, hold.Unlock
	}
	closeHolding, _ := open()
	require.NoError(t, closeHolding())
	require.Empty(t, keys(t, server, "/"))

	closeReleased, unlock := open()
	require.NoError(t, unlock(ctx))
	require.NoError(t, closeReleased())
	require.Eventually(t, func() bool { return len(keys(t, server, "/")) == 0 }, time.Minute, time.Millisecond)
}
