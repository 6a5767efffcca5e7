package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// TestReadsFailWhileServerIsDown uses a context without a deadline.
func TestReadsFailWhileServerIsDown(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	stored, err := recipes.NewRegister[int](c, "stored")
	require.NoError(t, err)
	m := mutex(t, c, "job")
	server.Stop()
	results := make(chan error, 3)
	go func() { _, err := m.TryLock(ctx); results <- err }()
	go func() { _, err := stored.Get(ctx); results <- err }()
	go func() { _, err := c.Objects(ctx, recipes.Filter{}); results <- err }()
	for range cap(results) {
		require.ErrorIs(t, <-results, recipes.ErrUnavailable)
	}
}

// TestCloseCancelsPendingReads uses a user-supplied etcd client, which stays open.
func TestCloseCancelsPendingReads(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c, err := etcd.Open(context.Background(), server.Client(t), nil)
	require.NoError(t, err)
	server.Stop()
	requests := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		close(started)
		_, err := c.Objects(context.Background(), recipes.Filter{})
		requests <- err
	}()
	<-started
	require.NoError(t, c.Close())
	require.ErrorIs(t, <-requests, recipes.ErrClosed)
}
