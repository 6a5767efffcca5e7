package sqlite_test

import (
	"context"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// TestFindContinuesWhileTheQueueChanges checks that a cursor survives the removal of the items before it, and a change in
// how the queue is read.
func TestFindContinuesWhileTheQueueChanges(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) (*recipes.Client, error){
		"memory": func(*testing.T) (*recipes.Client, error) { return memory.Open(memory.NewServer(), nil) },
		"sqlite": func(t *testing.T) (*recipes.Client, error) {
			return sqlite.Dial(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "locks.db"), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, err := open(t)
			require.NoError(t, err)
			defer client.Close()
			q, err := recipes.NewQueue[int](client, "work", nil)
			require.NoError(t, err)
			opts := recipes.FindOptions[int]{Limit: 2, Match: func(item recipes.QueuedItem[int]) bool { return item.Value%200 == 0 }}
			removeNext := func() (values []int) {
				found, err := q.Find(t.Context(), &opts)
				require.NoError(t, err)
				for _, item := range found.Items {
					values = append(values, item.Value)
				}
				require.NoError(t, q.Remove(t.Context(), found.Items[1].ID))
				opts.Cursor = found.Next
				return values
			}
			putNumbers(t, q, 0, 500)
			require.Equal(t, []int{0, 200}, removeNext())
			putNumbers(t, q, 500, recipes.LargeQueue+2)
			require.Equal(t, []int{400, 600}, removeNext(), "the queue has become large")
			require.Equal(t, []int{800, 1000}, removeNext(), "the queue has become small")
			require.Empty(t, opts.Cursor)

			for _, invalid := range []recipes.FindOptions[int]{{State: "done"}, {Limit: -1}, {Cursor: "?"}, {Cursor: "AAAA"}} {
				_, err = q.Find(t.Context(), &invalid)
				require.ErrorIs(t, err, recipes.ErrInvalid)
			}
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			_, err = q.Find(canceled, nil)
			require.ErrorIs(t, err, context.Canceled)
		})
	}
}

func putNumbers(t *testing.T, q *recipes.Queue[int], first, end int) {
	var items []recipes.PutItem[int]
	for i := first; i < end; i++ {
		items = append(items, recipes.PutItem[int]{Value: i, Options: recipes.PutOptions{ID: strconv.Itoa(i)}})
	}
	_, err := q.PutMany(t.Context(), items)
	require.NoError(t, err)
}
