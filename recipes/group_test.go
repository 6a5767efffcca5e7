package recipes_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// sinkCapturingStore exposes the sink of the group watch, so that a test can inject events.
type sinkCapturingStore struct {
	driver.Store
	sink func(driver.Event)
}

func (s *sinkCapturingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if scope.Space == driver.SpaceGroup { // ignore the inbox watch
		s.sink = sink
	}
	return s.Store.Watch(ctx, scope, sink)
}

// TestGroupWatchYieldsCopies checks that a consumer can modify the slices that it receives.
func TestGroupWatchYieldsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		capturing := &sinkCapturingStore{Store: store}
		c := newClient(t, capturing)
		defer c.Close()
		members, err := c.Group("web")
		require.NoError(t, err)
		join := func(name string) {
			_, err := members.Join(context.Background(), name)
			require.NoError(t, err)
		}
		join("1")
		join("2")

		var seen [][]string
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for now, err := range members.Watch(ctx) {
				if err != nil {
					t.Error(err)
					return
				}
				names := []string{}
				for _, m := range now {
					names = append(names, string(m.Meta))
				}
				seen = append(seen, names)
				slices.Reverse(now)
			}
		}()
		synctest.Wait()
		capturing.sink(driver.Event{Type: driver.Lost, Err: errors.New("connection reset")})
		synctest.Wait()
		join("3")
		synctest.Wait()
		cancel()
		<-done
		require.Equal(t, [][]string{{`"1"`, `"2"`}, {`"1"`, `"2"`, `"3"`}}, seen)
	})
}
