package recipes_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// open returns an in-memory client, which the caller must close.
func open(t testing.TB, server *memory.Server, o *memory.Options) *recipes.Client {
	t.Helper()
	c, err := memory.Open(server, o)
	require.NoError(t, err)
	return c
}

// newClient returns a client of store, which the caller must close.
func newClient(t testing.TB, store driver.Store) *recipes.Client {
	t.Helper()
	c, err := recipes.NewClient(store, nil)
	require.NoError(t, err)
	return c
}

func newMutex(t testing.TB, c *recipes.Client, name string, o *recipes.MutexOptions) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, o)
	require.NoError(t, err)
	return m
}

func lock(t *testing.T, c *recipes.Client, name string) *recipes.Hold {
	t.Helper()
	h, err := newMutex(t, c, name, nil).Lock(context.Background())
	require.NoError(t, err)
	return h
}
