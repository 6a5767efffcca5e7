// Package puttest tests the batches of Queue.PutMany on a store.
package puttest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Queue returns the work queue "work".
func Queue(t testing.TB, c *recipes.Client) *recipes.Queue[string] {
	q, err := recipes.NewQueue[string](c, "work", nil)
	require.NoError(t, err)
	return q
}

// Items returns n items with ascending IDs and the same value.
func Items(n int, value string, replace bool) []recipes.PutItem[string] {
	items := make([]recipes.PutItem[string], n)
	for i := range items {
		items[i] = recipes.PutItem[string]{Value: value, Options: recipes.PutOptions{ID: fmt.Sprintf("%04d", i), Replace: replace}}
	}
	return items
}

// Put calls PutMany, and returns the number of items with each status.
func Put(t testing.TB, q *recipes.Queue[string], items []recipes.PutItem[string]) (map[recipes.PutStatus]int, error) {
	outcomes, err := q.PutMany(testwait.Context(t), items)
	counts := map[recipes.PutStatus]int{}
	for _, o := range outcomes {
		counts[o.Status]++
	}
	return counts, err
}

// Add calls PutMany, and checks that it has added every item, and that the queue then consists of them.
func Add(t testing.TB, q *recipes.Queue[string], items []recipes.PutItem[string]) {
	t.Helper()
	counts, err := Put(t, q, items)
	require.NoError(t, err)
	require.Equal(t, len(items), counts[recipes.PutAdded])
	list, err := q.List(testwait.Context(t))
	require.NoError(t, err)
	require.Len(t, list, len(items))
	for i, item := range list {
		require.Equal(t, items[i].Options.ID, item.ID)
		require.Equal(t, items[i].Value, item.Value)
	}
}

// Commits are the largest numbers of commits that calls of PutMany may make.
type Commits struct {
	New      int // 200 items with generated IDs
	Skipping int // 200 items, of which every other one exists
	Mixed    int // 1,000 items with Replace, of which a tenth exist
	Existing int // 1,000 items with Replace that all exist
}

// RunCommits checks the cost of PutMany. commits returns the number of commits so far.
func RunCommits(t *testing.T, c *recipes.Client, commits func() int, most Commits) {
	measure := func(name string, q *recipes.Queue[string], items []recipes.PutItem[string], added, most int) {
		before := commits()
		counts, err := Put(t, q, items)
		n := commits() - before
		t.Logf("%s: %d commits", name, n)
		require.NoError(t, err)
		require.Equal(t, added, counts[recipes.PutAdded], name)
		require.LessOrEqual(t, n, most, name)
		require.Positive(t, n, name)
	}
	other, err := recipes.NewQueue[string](c, "other", nil)
	require.NoError(t, err)
	_, err = other.Put(testwait.Context(t), "", nil) // creates any tables and parent nodes
	require.NoError(t, err)
	measure("200 new items", other, make([]recipes.PutItem[string], 200), 200, most.New)

	var even, tenth []recipes.PutItem[string]
	for i, item := range Items(1000, "old", false) {
		if i%2 == 0 && i < 200 {
			even = append(even, item)
		}
		if i%10 == 0 {
			tenth = append(tenth, item)
		}
	}
	_, err = Put(t, other, even)
	require.NoError(t, err)
	measure("200 items, half skipped", other, Items(200, "old", false), 100, most.Skipping)

	q := Queue(t, c)
	Add(t, q, tenth)
	measure("1,000 items, a tenth replaced", q, Items(1000, "new", true), 1000, most.Mixed)
	measure("1,000 items, all replaced", q, Items(1000, "latest", true), 1000, most.Existing)
	list, err := q.List(testwait.Context(t))
	require.NoError(t, err)
	require.Len(t, list, 1000)
	for i, item := range list {
		want := 10 * i // the oldest items keep their positions
		if rest := i - len(tenth); rest >= 0 {
			want = rest + rest/9 + 1
		}
		require.Equal(t, []string{fmt.Sprintf("%04d", want), "latest"}, []string{item.ID, item.Value})
	}
}

// RunConflicts checks which members of a batch a store applies if some don't match. store must be a batch.Store without items.
func RunConflicts(t *testing.T, store driver.Store) {
	ctx := testwait.Context(t)
	key := func(id string) driver.Queue {
		return driver.Queue{Space: driver.SpaceItem, Name: "work" + driver.PartSeparator + id}
	}
	write := func(old driver.Entry) driver.Entry {
		e, err := store.Swap(ctx, old, []byte("old"))
		require.NoError(t, err)
		return e
	}
	existing := func(id string) driver.Entry { return write(driver.Entry{Queue: key(id)}) }
	outdated, deleted := existing("d"), existing("f")
	write(outdated)
	_, err := store.Swap(ctx, deleted, nil)
	require.NoError(t, err)
	swaps := []batch.Swap{
		{Old: driver.Entry{Queue: existing("a").Queue}},
		{Old: driver.Entry{Queue: key("b")}},
		{Old: existing("c")},
		{Old: outdated, InPlace: true},
		{Old: existing("e"), InPlace: true},
		{Old: deleted, InPlace: true},
		{Old: driver.Entry{Queue: key("g")}}, // would overtake d and f
		{Old: existing("h"), InPlace: true},
	}
	for i := range swaps {
		swaps[i].Value = []byte("new")
	}
	applied, err := store.(batch.Store).SwapBatch(ctx, swaps)
	require.NoError(t, err)
	require.Equal(t, []bool{false, true, true, false, true, false}, applied)
	applied, err = store.(batch.Store).SwapBatch(ctx, swaps[:1])
	require.NoError(t, err)
	require.Equal(t, []bool{false}, applied)

	entries, err := store.List(ctx, driver.Scope{Space: driver.SpaceItem, Name: key("").Name, Prefix: true})
	require.NoError(t, err)
	var stored []string
	for _, e := range entries {
		stored = append(stored, strings.TrimPrefix(e.Queue.Name, key("").Name)+" "+string(e.Value))
	}
	require.ElementsMatch(t, []string{"a old", "b new", "c new", "d old", "e new", "h old"}, stored)
}
