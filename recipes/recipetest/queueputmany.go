package recipetest

import (
	"fmt"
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
		{Value: "old", Options: recipes.PutOptions{ID: "old"}},
		{Value: "repeated", Options: recipes.PutOptions{ID: "z", KeepExisting: true}},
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

// testQueuePutManyOrder checks items that may share a revision: their order, and a cursor between them.
func testQueuePutManyOrder(t *testing.T, env *testEnv) {
	q := workQueue[int](t, env.client(t, Options{}), nil)
	items := make([]recipes.PutItem[int], 30)
	for i := range items {
		items[i].Value, items[i].Options.ID = i, fmt.Sprintf("%d-%d", 9-i/10, i%10) // three ascending runs
	}
	_, err := q.PutMany(testContext(t), items)
	require.NoError(t, err)
	for i, cursor := 0, ""; i < len(items); {
		found, err := q.Find(testContext(t), &recipes.FindOptions[int]{Limit: 4, Cursor: cursor})
		require.NoError(t, err)
		require.NotEmpty(t, found.Items)
		for _, item := range found.Items {
			require.Equal(t, i, item.Value)
			i++
		}
		cursor = found.Next
	}
	require.NoError(t, take(t, q).Return(testContext(t), 0)) // a rewrite keeps the position
	eventually(t, "the claim to end", func() bool { return listItems(t, q)[0].Worker == nil })
	q = workQueue[int](t, env.client(t, Options{}), nil) // has no outdated view
	for i := range items {
		item := take(t, q)
		require.Equal(t, i, item.Value)
		ack(t, item)
	}
}

// testQueuePutManyReplace replaces items in every state with one call.
func testQueuePutManyReplace(t *testing.T, env *testEnv) {
	q := workQueue[string](t, env.client(t, Options{}), &recipes.QueueOptions{MaxAttempts: 1})
	put(t, q, "old", &recipes.PutOptions{ID: "dead"})
	require.NoError(t, take(t, q).Return(testContext(t), 0))
	put(t, q, "old", &recipes.PutOptions{ID: "claimed"})
	claimed := take(t, q)
	for _, id := range []string{"waiting 2", "waiting 1"} {
		put(t, q, "old", &recipes.PutOptions{ID: id})
	}
	var items []recipes.PutItem[string]
	for i, id := range []string{"new 2", "waiting 1", "dead", "new 1", "waiting 2", "claimed", "new 2", "new 3"} {
		items = append(items, recipes.PutItem[string]{Value: strconv.Itoa(i), Options: recipes.PutOptions{ID: id, Replace: true}})
	}
	outcomes, err := q.PutMany(testContext(t), items)
	require.NoError(t, err)
	require.Equal(t, len(items), strings.Count(statuses(outcomes), "added"))

	ack(t, claimed) // fails unless the new value names the claim
	var values []string
	for _, item := range listItems(t, q) {
		require.Zero(t, item.Attempts)
		values = append(values, item.Value)
	}
	require.Equal(t, []string{"4", "1", "6", "2", "3", "5", "7"}, values)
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
