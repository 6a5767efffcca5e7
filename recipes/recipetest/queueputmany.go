package recipetest

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func statuses(outcomes []recipes.PutOutcome) string {
	var all []string
	for _, o := range outcomes {
		all = append(all, string(o.Status))
	}
	return strings.Join(all, ", ")
}

func testQueuePutMany(t *testing.T, env *testEnv) {
	q := workQueue[string](t, env.client(t, Options{}), nil)
	put(t, q, "old", &recipes.PutOptions{ID: "old"})
	items := []recipes.PutItem[string]{
		{Value: "late", Options: recipes.PutOptions{Delay: time.Hour}},
		{Value: "first", Options: recipes.PutOptions{ID: "z"}},
		{Value: "existing", Options: recipes.PutOptions{ID: "old"}},
		{Value: "repeated", Options: recipes.PutOptions{ID: "z"}},
		{Value: "outdated", Options: recipes.PutOptions{ID: "a"}},
		{Value: "urgent", Options: recipes.PutOptions{Priority: 1}},
		{Value: "second", Options: recipes.PutOptions{ID: "a", Replace: true}},
		{Value: "third"},
		{Value: "invalid", Options: recipes.PutOptions{Delay: -1}},
	}
	outcomes, err := q.PutMany(testContext(t), items)
	var invalid *recipes.PutItemError
	require.ErrorAs(t, err, &invalid)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.Equal(t, 8, invalid.Index)
	require.Equal(t, len(items), strings.Count(statuses(outcomes), "not sent"))
	require.Equal(t, 1, queueLen(t, q))

	outcomes, err = q.PutMany(testContext(t), items[:8])
	require.NoError(t, err)
	require.Equal(t, "added, added, skipped, skipped, added, added, added, added", statuses(outcomes))
	for _, want := range []string{"urgent", "old", "first", "second", "third"} {
		item := take(t, q)
		require.Equal(t, want, item.Value)
		ack(t, item)
	}
	require.Equal(t, outcomes[0].ID, listItems(t, q)[0].ID)
}

// testQueuePutManyLimit uses items that don't fit into one request.
func testQueuePutManyLimit(t *testing.T, env *testEnv) {
	q := workQueue[string](t, env.client(t, Options{}), &recipes.QueueOptions{MaxItems: 3})
	items := make([]recipes.PutItem[string], 5)
	for i := range items {
		items[i].Value, items[i].Options.ID = strings.Repeat("x", 180<<10), strconv.Itoa(i)
	}
	for _, status := range []string{"added, ", "skipped, "} {
		outcomes, err := q.PutMany(testContext(t), items)
		require.ErrorIs(t, err, recipes.ErrFull)
		require.Equal(t, strings.Repeat(status, 3)+"not sent, not sent", statuses(outcomes))
	}
	require.Equal(t, 3, queueLen(t, q))
}

// testQueuePutManyLostReply checks that a caller can continue from the outcomes without losing or duplicating items.
func testQueuePutManyLostReply(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	q := workQueue[int](t, env.client(t, Options{Link: link}), nil)
	_, err := q.PutMany(testContext(t), make([]recipes.PutItem[int], 3))
	require.NoError(t, err)
	link.LoseReply()
	outcomes, err := q.PutMany(testContext(t), make([]recipes.PutItem[int], 3))
	for _, o := range outcomes {
		if o.Status != recipes.PutAdded {
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			put(t, q, 0, &recipes.PutOptions{ID: o.ID})
		}
	}
	require.Equal(t, 6, queueLen(t, q))
}
