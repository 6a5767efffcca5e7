package recipes_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A creatorStore is a driver.BatchCreator whose requests a test handles.
type creatorStore struct {
	driver.Store
	handle func(apply func()) error
}

func (s creatorStore) CreateBatch(ctx context.Context, items []driver.Entry) ([]bool, error) {
	created := slices.Repeat([]bool{true}, len(items))
	return created, s.handle(func() {
		for i, e := range items {
			_, err := s.Swap(ctx, driver.Entry{Queue: e.Queue}, e.Value)
			created[i] = err == nil
		}
	})
}

func creatorQueue[T any](t testing.TB, handle func(apply func()) error) *recipes.Queue[T] {
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	c, err := recipes.NewClient(creatorStore{store, handle}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q, err := recipes.NewQueue[T](c, "work", nil)
	require.NoError(t, err)
	return q
}

func TestPutManyWhenTheSecondBatchFails(t *testing.T) {
	type counts = map[recipes.PutStatus]int
	complete := counts{recipes.PutAdded: 1009, recipes.PutSkipped: 1}
	for name, c := range map[string]struct {
		applied      bool
		fault, error error
		want         counts
	}{
		"no fault":     {true, nil, nil, complete},
		"lost reply":   {true, errors.New("no reply"), nil, complete},
		"unsupported":  {false, errors.ErrUnsupported, nil, complete},
		"denied":       {false, driver.ErrDenied, recipes.ErrDenied, counts{recipes.PutAdded: 500, recipes.PutNotSent: 510}},
		"lost request": {false, errors.New("no reply"), recipes.ErrUnavailable, counts{recipes.PutAdded: 500, recipes.PutSkipped: 1, recipes.PutUnknown: 499, recipes.PutNotSent: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			requests := 0
			q := creatorQueue[int](t, func(apply func()) error {
				requests++
				if requests != 2 || c.applied {
					apply()
				}
				if requests == 2 {
					return c.fault
				}
				return nil
			})
			items := make([]recipes.PutItem[int], 1010)
			for i := range items {
				items[i].Value = i
			}
			items[600].Value, items[600].Options.ID = -1, "old"
			_, err := q.Put(t.Context(), -1, &items[600].Options)
			require.NoError(t, err)
			outcomes, err := q.PutMany(t.Context(), items)
			require.ErrorIs(t, err, c.error)
			require.Contains(t, []int{2, 3}, requests)
			got := counts{}
			for _, o := range outcomes {
				got[o.Status]++
			}
			require.Equal(t, c.want, got)
			list, err := q.List(t.Context())
			require.NoError(t, err)
			require.Len(t, list, got[recipes.PutAdded]+1)
			require.True(t, slices.IsSortedFunc(list, func(a, b recipes.QueuedItem[int]) int { return a.Value - b.Value }))
		})
	}
}

// BenchmarkPutMany measures the client's time per item, without a store.
func BenchmarkPutMany(b *testing.B) {
	type email struct{ To, Subject string }
	q := creatorQueue[email](b, func(func()) error { return nil })
	items := slices.Repeat([]recipes.PutItem[email]{{Value: email{"ann@example.org", "Your invoice for March is ready to download"}}}, driver.MaxCreated)
	for left := b.N; left > 0; left -= len(items) {
		_, err := q.PutMany(b.Context(), items[:min(left, len(items))])
		require.NoError(b, err)
	}
}
