package recipetest

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// add calls Queue.Add and describes the result as "added" or "not added", followed by the state of any existing item,
// as in "not added: taken".
func add[T any](t testing.TB, q *recipes.Queue[T], value T, opts recipes.PutOptions) string {
	t.Helper()
	result, err := q.Add(testContext(t), value, &opts)
	require.NoError(t, err)
	require.Equal(t, opts.ID, result.ID)
	text := "added"
	if !result.Added {
		text = "not added"
	}
	if result.Found != nil {
		text += fmt.Sprint(": ", result.Found.State(time.Now()))
	}
	return text
}

// testQueueSameID adds items with an existing ID, with and without Replace.
func testQueueSameID(t *testing.T, env *testEnv) {
	ctx := context.Background()
	opts := &recipes.QueueOptions{MaxAttempts: 1}
	producer, q := workQueue[string](t, env.client(t, Options{}), opts), workQueue[string](t, env.client(t, Options{Label: "b"}), opts)
	same, replace := recipes.PutOptions{ID: "user-5", KeepExisting: true}, recipes.PutOptions{ID: "user-5", Replace: true}

	require.Equal(t, "added", add(t, producer, "1", same))
	put(t, producer, "behind", &recipes.PutOptions{ID: "behind"})
	require.Equal(t, "not added: ready", add(t, producer, "2", same))
	require.Equal(t, "added: ready", add(t, producer, "3", replace))
	first := take(t, q)
	require.Equal(t, "3", first.Value, "a replaced item keeps its position")
	require.Equal(t, "not added: taken", add(t, producer, "4", same))

	require.Equal(t, "added: taken", add(t, producer, "5", replace))
	require.Equal(t, "added: taken", add(t, producer, "6", replace))
	items := listItems(t, producer)
	require.Len(t, items, 2)
	require.Equal(t, "behind", items[0].Value)
	require.Equal(t, "6", items[1].Value)
	require.True(t, items[1].Follows)
	require.Equal(t, "b", items[1].Worker.Label)
	ack(t, take(t, q)) // the item "behind"
	require.NoError(t, first.Context().Err())
	ack(t, first)

	next := take(t, q)
	require.Equal(t, "6", next.Value)
	require.Equal(t, 1, next.Attempt())
	require.Greater(t, next.Token(), first.Token())
	require.Equal(t, "added: taken", add(t, producer, "7", replace))
	require.NoError(t, next.Return(ctx, time.Hour))
	last := take(t, q)
	require.Equal(t, "7", last.Value, "the replacement supersedes the returned value")
	require.NoError(t, last.Return(ctx, 0)) // its only attempt
	require.Equal(t, "not added: dead", add(t, producer, "8", same))
	require.Equal(t, "added: dead", add(t, producer, "9", replace))
	ack(t, take(t, q))
	require.Zero(t, queueLen(t, q))
	require.Equal(t, "added", add(t, producer, "10", replace))
	ack(t, take(t, q))
	_, err := q.Add(ctx, "", &recipes.PutOptions{Replace: true})
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testQueueOtherValue checks that no put succeeds while the queue has a different value under its ID.
func testQueueOtherValue(t *testing.T, env *testEnv) {
	ctx, q := testContext(t), workQueue[json.RawMessage](t, env.client(t, Options{}), nil)
	item := func(id, value string) recipes.PutItem[json.RawMessage] {
		return recipes.PutItem[json.RawMessage]{Value: json.RawMessage(value), Options: recipes.PutOptions{ID: id}}
	}
	a := &recipes.PutOptions{ID: "a"}
	put(t, q, json.RawMessage("[1,2]"), a)
	require.Equal(t, "not added: ready", add(t, q, json.RawMessage("[1, 2]\n"), *a))
	result, err := q.Add(ctx, json.RawMessage("[2,1]"), a)
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.False(t, result.Added)
	require.Equal(t, "a", result.Found.ID)

	outcomes, err := q.PutMany(ctx, []recipes.PutItem[json.RawMessage]{item("a", "3"), item("a", "3"), item("b", "4"), item("b", "4"), item("b", "5"), item("c", "6")})
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.Equal(t, "conflict, conflict, added, skipped, conflict, added", statuses(outcomes))
	kept := item("c", "7")
	kept.Options.KeepExisting = true
	outcomes, err = q.PutMany(ctx, []recipes.PutItem[json.RawMessage]{item("a", "[1,2]"), kept})
	require.NoError(t, err)
	require.Equal(t, "skipped, skipped", statuses(outcomes))
	for _, want := range []string{"[1,2]", "4", "6"} {
		taken := take(t, q)
		require.Equal(t, want, string(taken.Value))
		ack(t, taken)
	}
	require.Equal(t, "added", add(t, q, json.RawMessage("8"), *a), "an acknowledgement frees the ID")
}

// testQueueLatest keeps replacing an item while workers process it and some replies are lost. The last value must be
// processed last.
func testQueueLatest(t *testing.T, env *testEnv) {
	const puts = 20
	link := env.server.Link(t)
	producers := []*recipes.Queue[int]{workQueue[int](t, env.client(t, Options{Link: link}), nil), workQueue[int](t, env.client(t, Options{}), nil)}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var mu sync.Mutex
	latest := 0
	var workers sync.WaitGroup
	for range 2 {
		q := workQueue[int](t, env.client(t, Options{}), nil)
		workers.Go(func() {
			for {
				item, err := q.Take(ctx)
				if err != nil {
					return
				}
				mu.Lock()
				latest = item.Value
				mu.Unlock()
				if item.Value%3 == 0 && item.Attempt() == 1 {
					err = item.Return(context.Background(), 0)
				} else {
					err = item.Ack(context.Background())
				}
				assert.NoError(t, err)
			}
		})
	}
	for i := range puts {
		if i%4 == 0 {
			link.LoseReply()
		}
		eventually(t, "Put to succeed", func() bool {
			_, err := producers[i%2].Put(ctx, i+1, &recipes.PutOptions{ID: "user-5", Replace: true})
			return err == nil
		})
	}
	eventually(t, "an empty queue", func() bool { return queueLen(t, producers[1]) == 0 })
	cancel()
	workers.Wait()
	require.Equal(t, puts, latest)
}
