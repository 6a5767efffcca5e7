package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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

func TestCloseDuringOutageFinishesReleasesWithinItsTimeout(t *testing.T) {
	t.Parallel()
	const closeTimeout = 5 * time.Second // the default
	for outage, wantErr := range map[time.Duration]error{3 * time.Second: nil, time.Minute: recipes.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			link := &memory.Link{}
			c := open(t, memory.NewServer(), &memory.Options{Link: link, TTL: time.Hour})
			hold := lock(t, c, "a")
			link.StallBoth()
			defer time.AfterFunc(outage, link.Resume).Stop()
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			require.ErrorIs(t, hold.Unlock(canceled), context.Canceled)

			start := time.Now()
			require.ErrorIs(t, c.Close(), wantErr)
			require.Equal(t, min(outage, closeTimeout), time.Since(start))
			if wantErr == nil {
				require.NoError(t, hold.Unlock(t.Context()), "the release removed the entry, not the end of the session")
			}
		})
	}
}
