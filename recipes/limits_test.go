package recipes_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A paddedStore adds entries to each listing of IDs, so that a test need not create thousands of members.
type paddedStore struct {
	driver.Store
	padding atomic.Int64
}

func (s *paddedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	if scope.IDsOnly {
		entries = append(entries, make([]driver.Entry, s.padding.Load())...)
	}
	return entries, err
}

func openPadded(t *testing.T, padding int64) *recipes.Client {
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	padded := &paddedStore{Store: store}
	padded.padding.Store(padding)
	c, err := recipes.NewClient(padded, &recipes.ClientOptions{CloseTimeout: testwait.Timeout})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func TestGroupMemberLimit(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	group, err := openPadded(t, 9_999).Group("web")
	require.NoError(t, err)
	last, err := group.Join(ctx, nil)
	require.NoError(t, err)

	_, err = group.Join(ctx, nil)
	require.ErrorIs(t, err, recipes.ErrFull)
	require.ErrorContains(t, err, "the limit is 10000")
	require.False(t, recipes.Retryable(err))
	members, err := group.Members(ctx)
	require.NoError(t, err)
	require.Len(t, members, 1)

	require.NoError(t, last.Leave(ctx))
	_, err = group.Join(ctx, nil)
	require.NoError(t, err)
}

func TestPartitionMemberLimit(t *testing.T) {
	t.Parallel()
	for others, want := range map[int64]error{1_999: context.Canceled, 2_000: recipes.ErrFull} {
		p, err := openPadded(t, others).Partition("orders", 1, &recipes.PartitionOptions{Settle: time.Millisecond})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		require.ErrorIs(t, p.Run(ctx, func(context.Context, *recipes.Shard) error {
			stop()
			return nil
		}), want)
		stop()
	}
}

func TestSessionEntryLimit(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	synctest.Test(t, testSessionEntryLimit)
}

// testSessionEntryLimit needs simulated time, in which a slow machine cannot expire the session.
func testSessionEntryLimit(t *testing.T) {
	c := openPadded(t, 0)
	lock := func(i int) (*recipes.Hold, error) {
		mutex, err := c.Mutex(fmt.Sprint("orders/", i), nil)
		require.NoError(t, err)
		return mutex.Lock(t.Context())
	}
	const limit = 200_000
	var last *recipes.Hold
	for i := range limit {
		var err error
		last, err = lock(i)
		require.NoError(t, err)
	}
	_, err := lock(limit)
	require.ErrorIs(t, err, recipes.ErrSessionFull)
	require.NoError(t, last.Unlock(t.Context()))
	_, err = lock(limit)
	require.NoError(t, err)
}
