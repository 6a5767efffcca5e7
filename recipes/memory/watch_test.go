package memory_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestWatchReportsStalls checks that a watch reports Lost once per stall, and resyncs when the link recovers.
func TestWatchReportsStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		store, err := memory.NewStore(memory.NewServer(), &memory.Options{Link: link})
		require.NoError(t, err)
		link.StallBoth()
		ctx, cancel := context.WithCancel(context.Background())
		var events []driver.EventType
		var watch sync.WaitGroup
		watch.Go(func() {
			err := store.Watch(ctx, driver.Scope{Prefix: true}, func(ev driver.Event) { events = append(events, ev.Type) })
			if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		})
		for _, change := range []func(){link.Cut, link.Resume, link.StallReplies, link.Resume, cancel} {
			synctest.Wait()
			change()
		}
		watch.Wait()
		require.Equal(t, []driver.EventType{
			driver.Lost, driver.Reset, driver.Synced, driver.Lost, driver.Reset, driver.Synced,
		}, events)
	})
}
