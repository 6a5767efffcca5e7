package recipes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// swapStore lets a test intercept register writes.
type swapStore struct {
	driver.Store
	swap func(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error)
}

func (s *swapStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	return s.swap(ctx, old, value)
}

// openWithSwapStore returns a client of a new server, together with its store.
func openWithSwapStore(t *testing.T, link *memory.Link) (*recipes.Client, *swapStore) {
	t.Helper()
	store, err := memory.NewStore(memory.NewServer(), &memory.Options{TTL: ttl, Link: link})
	require.NoError(t, err)
	swapping := &swapStore{Store: store, swap: store.Swap}
	c := newClient(t, swapping)
	return c, swapping
}

// TestOnceSucceedsIfReleaseFails makes the backend unreachable just after the result is recorded.
func TestOnceSucceedsIfReleaseFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c, store := openWithSwapStore(t, link)
		defer c.Close()
		defer link.Resume()
		store.swap = func(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
			if old.Queue.Space == driver.SpaceRecord {
				defer link.StallBoth()
			}
			return store.Store.Swap(ctx, old, value)
		}
		o, err := recipes.NewOnce[string](c, "payments", nil)
		require.NoError(t, err)
		result, err := o.Do(context.Background(), "key", func(context.Context, *recipes.Hold) (string, error) { return "paid", nil })
		require.NoError(t, err, "a recorded result should be returned even if the release is not confirmed")
		require.Equal(t, "paid", result)
	})
}

// TestWriteRetriesBackOff checks that recipes do not spin when the store never replies to writes.
func TestWriteRetriesBackOff(t *testing.T) {
	for name, use := range map[string]func(context.Context, *recipes.Client) error{
		"once": func(ctx context.Context, c *recipes.Client) error {
			o, err := recipes.NewOnce[string](c, "payments", nil)
			if err == nil {
				_, err = o.Do(ctx, "key", func(context.Context, *recipes.Hold) (string, error) { return "paid", nil })
			}
			return err
		},
		"double barrier": func(ctx context.Context, c *recipes.Client) error {
			b, err := c.DoubleBarrier("start", 1)
			if err == nil {
				_, err = b.Enter(ctx)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, store := openWithSwapStore(t, nil)
				defer c.Close()
				const many = 1000
				writes := 0
				store.swap = func(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
					writes++
					if writes >= many { // virtual time would never advance in a busy loop
						return store.Store.Swap(ctx, old, value)
					}
					return driver.Entry{}, errors.New("no reply")
				}
				ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
				defer cancel()
				require.ErrorIs(t, use(ctx, c), recipes.ErrUnavailable)
				require.Less(t, writes, many)
			})
		})
	}
}

// TestCounterDoesNotApplyLateWriteTwice delays a write until its retry, and lets another client overwrite it. The
// counter must not conclude that the write failed and add again.
func TestCounterDoesNotApplyLateWriteTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store := openWithSwapStore(t, nil)
		defer c.Close()
		n, err := c.Counter("visits")
		require.NoError(t, err)
		ctx := context.Background()
		_, err = n.Add(ctx, 1)
		require.NoError(t, err)
		var late []byte
		store.swap = func(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
			if late == nil {
				late = value
				return driver.Entry{}, errors.New("no reply")
			}
			now, err := store.Store.Swap(ctx, old, late)
			require.NoError(t, err)
			_, err = store.Store.Swap(ctx, now, []byte(`{"id":"theirs","at":"2026-03-01T12:00:00Z","value":7}`))
			require.NoError(t, err)
			store.swap = store.Store.Swap
			return store.Store.Swap(ctx, old, value)
		}
		_, err = n.Add(ctx, 1)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.NotErrorIs(t, err, recipes.ErrConflict)
		sum, err := n.Get(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 7, sum)
	})
}
