package recipes_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A slowInboxStore blocks each List of an inbox until resume is closed. Its inbox watch reports only the first notice,
// like a watch that next reads the inbox after the others were removed.
type slowInboxStore struct {
	driver.Store
	resume chan struct{}
	first  sync.Once
}

func (s *slowInboxStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space == driver.SpaceInbox {
		<-s.resume
	}
	return s.Store.List(ctx, scope)
}

func (s *slowInboxStore) Watch(ctx context.Context, scope driver.Scope, handle func(driver.Event)) error {
	return s.Store.Watch(ctx, scope, func(ev driver.Event) {
		if scope.Space == driver.SpaceInbox && ev.Type == driver.Put {
			s.first.Do(func() { handle(ev) })
		} else {
			handle(ev)
		}
	})
}

func TestAnsweredProbeAlwaysNotifiesHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		store := &slowInboxStore{Store: noError(memory.NewStore(server, nil)), resume: make(chan struct{})}
		holder, operator := noError(recipes.NewClient(store, nil)), open(t, server, nil)
		defer holder.Close()
		defer operator.Close()
		hold := noError(noError(holder.Mutex("x", nil)).Lock(t.Context()))
		entry := noError(operator.Inspect(t.Context(), "x")).Holders()[0]
		time.Sleep(time.Minute) // the holder starts to watch its inbox
		var probes sync.WaitGroup
		for range 2 {
			select {
			case <-hold.Probed(): // an earlier notification does not count for the next probe
			default:
			}
			probes.Go(func() { assert.True(t, noError(operator.Probe(t.Context(), "x", entry))) })
			synctest.Wait()
		}
		close(store.resume)
		probes.Wait()
		require.Len(t, hold.Probed(), 1, "the second probe was answered without a notification")
	})
}
