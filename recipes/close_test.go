package recipes_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestConcurrentCloseInSimulatedTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c, err := memory.Open(memory.NewServer(), &memory.Options{Link: link})
		require.NoError(t, err)
		require.NoError(t, c.Connect(t.Context()))
		link.StallBoth()
		other := make(chan error)
		go func() { other <- c.Close() }()
		err = c.Close()
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.Equal(t, err, <-other)
	})
}
