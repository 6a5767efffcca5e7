package txtest

import (
	"context"
	"iter"
	"maps"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

type itemCounts = map[recipes.ItemState]int

// countRows returns an Interceptor that counts the rows of pages and of other reads.
func countRows(paged, listed *atomic.Int64) Interceptor {
	return func(ctx context.Context, _ string, _ bool, send func(context.Context) (any, error)) (any, error) {
		reply, err := send(ctx)
		switch r := reply.(type) {
		case txstore.Snapshot:
			listed.Add(int64(len(r.Rows)))
		case pair[[]txstore.Row, string]:
			paged.Add(int64(len(r.a)))
		}
		return reply, err
	}
}

// putRange adds the items with the IDs from first to before end.
func putRange(t *testing.T, q *recipes.Queue[int], first, end int, o recipes.PutOptions) {
	var items []recipes.PutItem[int]
	for i := first; i < end; i++ {
		o.ID = strconv.Itoa(i)
		items = append(items, recipes.PutItem[int]{Value: i, Options: o})
	}
	_, err := q.PutMany(testwait.Context(t), items)
	require.NoError(t, err)
}

// scanStates counts the items that Scan yields, and checks that the pages of Find have the same ones.
func scanStates(t *testing.T, q *recipes.Queue[int], state recipes.ItemState) itemCounts {
	ctx, counts := testwait.Context(t), itemCounts{}
	var scanned, found []string
	for item, err := range q.Scan(ctx, state) {
		require.NoError(t, err)
		counts[item.State(time.Now())]++
		scanned = append(scanned, item.ID)
	}
	opts := recipes.FindOptions[int]{State: state, Limit: 337, Match: func(recipes.QueuedItem[int]) bool { return true }}
	for more := true; more; more = opts.Cursor != "" {
		page, err := q.Find(ctx, &opts)
		require.NoError(t, err)
		for _, item := range page.Items {
			found = append(found, item.ID)
		}
		opts.Cursor = page.Next
	}
	require.Equal(t, scanned, found)
	return counts
}

// testLargeQueueIsPaged checks every way to read a large queue, and that none of them lists it.
func testLargeQueueIsPaged(t *testing.T, e env) {
	ctx := testwait.Context(t)
	var paged, listed atomic.Int64
	c, q := e.worker(t, countRows(&paged, &listed), nil)
	putRange(t, q, 0, 1, recipes.PutOptions{}) // the oldest item is delivered last
	putRange(t, q, 1, 1001, recipes.PutOptions{Priority: 1})
	putRange(t, q, 1001, 1021, recipes.PutOptions{Delay: time.Hour})
	e.withItems(t, func(x *itemTest) { x.put("dead", `,"dead":"failed"`) })
	worker, claimer := e.worker(t, nil, nil)
	_, err := claimer.Take(ctx)
	require.NoError(t, err)
	want := itemCounts{recipes.ItemReady: 1000, recipes.ItemDelayed: 20, recipes.ItemTaken: 1, recipes.ItemDead: 1}
	read := func(c *recipes.Client, filter recipes.Filter) recipes.QueueState {
		objects, err := c.Objects(ctx, filter)
		require.NoError(t, err)
		require.Len(t, objects, 1)
		s := objects[0].State.(recipes.QueueState)
		require.Equal(t, want, s.Count(time.Now()))
		return s
	}
	for _, name := range []string{"", itemQueue} {
		s := read(c, recipes.Filter{Name: name, SummarizeAbove: 10})
		require.Equal(t, itemCounts{recipes.ItemReady: 989, recipes.ItemDelayed: 10}, s.Omitted)
		require.Equal(t, "0", s.Items[11].ID)
	}
	for event, err := range c.Follow(ctx, recipes.Position{}) {
		require.NoError(t, err)
		if event.Type == recipes.EventSynced {
			break
		}
	}
	require.Less(t, paged.Load(), int64(50))

	old, oldQueue := e.worker(t, OldSchema, nil)
	require.Nil(t, read(old, recipes.Filter{SummarizeAbove: 10}).Omitted)
	require.Nil(t, read(worker, recipes.Filter{}).Omitted)
	require.Nil(t, read(worker, recipes.Filter{SummarizeAbove: 1022}).Omitted)
	for _, q := range []*recipes.Queue[int]{q, oldQueue} {
		n, err := q.Len(ctx)
		require.NoError(t, err)
		require.Equal(t, 1021, n)
		require.Equal(t, want, scanStates(t, q, ""))
	}
	for state, n := range want {
		require.Equal(t, itemCounts{state: n}, scanStates(t, q, state))
	}

	require.ErrorIs(t, c.Remove(ctx, recipes.KindQueue, itemQueue), recipes.ErrConflict)
	require.NoError(t, c.Remove(ctx, recipes.KindQueue, itemQueue[:2]))
	read(c, recipes.Filter{SummarizeAbove: 10})
	require.NoError(t, worker.Close())
	require.NoError(t, c.Remove(ctx, recipes.KindQueue, itemQueue))
	require.Empty(t, scanStates(t, q, ""))
	require.Less(t, listed.Load(), int64(50))
}

// testWatchSummarizes follows a queue across the limit in both directions.
func testWatchSummarizes(t *testing.T, e env) {
	ctx := testwait.Context(t)
	c, q := e.worker(t, nil, nil)
	next, stop := iter.Pull2(c.Watch(ctx, recipes.Filter{SummarizeAbove: 3}))
	defer stop()
	await := func(want itemCounts, summarized bool) {
		t.Helper()
		for {
			change, err, ok := next()
			require.NoError(t, err)
			require.True(t, ok, "the watch never reported %v", want)
			s, _ := change.Object.State.(recipes.QueueState)
			if change.Kind == recipes.ObjectChanged && maps.Equal(want, s.Count(time.Now())) && summarized == (s.Omitted != nil) {
				return
			}
		}
	}
	putRange(t, q, 0, 3, recipes.PutOptions{})
	await(itemCounts{recipes.ItemReady: 3}, false)
	putRange(t, q, 3, 8, recipes.PutOptions{})
	await(itemCounts{recipes.ItemReady: 8}, true)
	item, err := q.Take(ctx)
	require.NoError(t, err)
	await(itemCounts{recipes.ItemReady: 7, recipes.ItemTaken: 1}, true)
	require.NoError(t, item.Ack(ctx))
	putRange(t, q, 8, 13, recipes.PutOptions{Delay: time.Second})
	start := time.Now()
	await(itemCounts{recipes.ItemReady: 12}, true)
	if e.InProcess {
		require.Less(t, time.Since(start), 10*time.Second, "becoming due must refresh the summary")
	}
	for i := 1; i < 10; i++ {
		require.NoError(t, q.Remove(ctx, strconv.Itoa(i)))
	}
	await(itemCounts{recipes.ItemReady: 3}, false)
	require.NoError(t, c.Remove(ctx, recipes.KindQueue, itemQueue))
	await(nil, false)
}
