package etcd_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/recipes"
)

// TestReadsWhileAway asks a service that is gone, under a context that never ends.
func TestReadsWhileAway(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	server := etcdtest.Start(t)
	c := dial(t, "etcd://"+server.Addr(), nil)
	stored, err := recipes.NewRegister[int](c, "stored")
	require.NoError(t, err)
	m := mutex(t, c, "job")
	server.Stop()
	answers := make(chan error, 3)
	go func() { _, err := m.TryLock(ctx); answers <- err }()
	go func() { _, err := stored.Get(ctx); answers <- err }()
	go func() { _, err := c.Objects(ctx, recipes.Filter{}); answers <- err }()
	for range cap(answers) {
		require.ErrorIs(t, <-answers, recipes.ErrUnavailable)
	}
}

// TestReadsEndWithTheClient closes a client on the user's connection while it asks a service
// that is gone.
func TestReadsEndWithTheClient(t *testing.T) {
	t.Parallel()
	server := etcdtest.Start(t)
	c, err := etcd.Open(context.Background(), server.Client(t), nil)
	require.NoError(t, err)
	server.Stop()
	asked := make(chan error, 1)
	asking := make(chan struct{})
	go func() {
		close(asking)
		_, err := c.Objects(context.Background(), recipes.Filter{})
		asked <- err
	}()
	<-asking
	require.NoError(t, c.Close())
	require.ErrorIs(t, <-asked, recipes.ErrClosed)
}
