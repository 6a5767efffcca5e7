package zk

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// TestReadsThatCallersActOnNeedAQuorum counts commits, which a deposed leader cannot make.
func TestReadsThatCallersActOnNeedAQuorum(t *testing.T) {
	t.Parallel()
	server, ctx := zkserver.Start(t, 1), testwait.Context(t)
	c := dial(t, "zk://"+server.Addrs()[0]+rootFor(t), nil)
	barrier, err := c.Barrier("a")
	require.NoError(t, err)
	group, err := c.Group("a")
	require.NoError(t, err)
	counter, err := c.Counter("a")
	require.NoError(t, err)
	_, err = counter.Add(ctx, 1)
	require.NoError(t, err)
	for name, call := range map[string]func() error{
		"IsSet":   func() error { _, err := barrier.IsSet(ctx); return err },
		"Wait":    func() error { return barrier.Wait(ctx) },
		"Members": func() error { _, err := group.Members(ctx); return err },
		"Get":     func() error { _, err := counter.Get(ctx); return err },
		"Add":     func() error { _, err := counter.Add(ctx, 1); return err },
		"Objects": func() error { _, err := c.Objects(ctx, recipes.Filter{}); return err },
		"by name": func() error { _, err := c.Objects(ctx, recipes.Filter{Name: "a"}); return err },
	} {
		before := server.Zxid(t)
		require.NoError(t, call(), name)
		require.Equal(t, before+1, server.Zxid(t), name)
	}
}
