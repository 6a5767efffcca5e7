package recipes_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// open returns an in-memory client, which the caller must close.
func open(t *testing.T, server *memory.Server, o *memory.Options) *recipes.Client {
	t.Helper()
	c, err := memory.Open(server, o)
	require.NoError(t, err)
	return c
}

func lock(t *testing.T, c *recipes.Client, name string) *recipes.Hold {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	h, err := m.Lock(context.Background())
	require.NoError(t, err)
	return h
}

// lockAsync calls l.Lock in a new goroutine, and returns a channel that receives the hold.
func lockAsync(t *testing.T, l locker) <-chan *recipes.Hold {
	granted := make(chan *recipes.Hold, 1)
	go func() {
		h, err := l.Lock(context.Background())
		if err != nil {
			t.Error(err)
		}
		granted <- h
	}()
	return granted
}
