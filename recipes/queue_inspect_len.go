package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxListedForLen is the size of the largest queue that Len reads at once, if the store can stream it instead.
const maxListedForLen = 100

// Len returns the number of items that [Queue.List] would return, and the same errors. On SQL databases and Redis, the
// server counts them, and includes a malformed item until a worker has rejected it. On other stores, Len reads all items.
func (q *Queue[T]) Len(ctx context.Context) (int, error) {
	n, err := readUntilClosed(ctx, q.client, q.countItems)
	if err != nil {
		return 0, fmt.Errorf("list queue %q: %w", q.name, err)
	}
	return n.pending, nil
}

type itemCounts struct{ pending, dead int }

// countItems counts the items without holding many values at once.
func (q *Queue[T]) countItems(ctx context.Context) (itemCounts, error) {
	c, scope := q.client, q.scope(driver.SpaceItem)
	if c.store.inspector != nil {
		if tally, err := c.tallyItems(ctx, q.name); !errors.Is(err, dispatch.ErrUnsupported) {
			return itemCounts{tally.Pending(), tally.Dead}, err
		}
	} else if c.store.counter != nil {
		switch n, err := c.store.counter.Count(ctx, scope, maxListedForLen); {
		case err != nil && !errors.Is(err, errors.ErrUnsupported):
			return itemCounts{}, err
		case n > maxListedForLen:
			return c.streamCounts(ctx, scope)
		}
	}
	entries, err := c.reader.List(ctx, scope)
	seen := seenItems{}
	for _, e := range entries {
		seen.put(e)
	}
	return seen.counts(), err
}

// seenItems has the current entry of each item, by register name.
type seenItems map[string]seenItem

type seenItem struct {
	entryID string
	dead    bool
}

// put records an item. A write can briefly show two entries; the later one is current.
func (s seenItems) put(e driver.Entry) { s[e.Queue.Name] = seenItem{e.ID, readRecord(e).Dead != ""} }

func (s seenItems) counts() (n itemCounts) {
	for _, item := range s {
		if item.dead {
			n.dead++
		} else {
			n.pending++
		}
	}
	return n
}

// streamCounts counts the items in the snapshot of a watch.
func (c *Client) streamCounts(ctx context.Context, scope driver.Scope) (itemCounts, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen, done := seenItems{}, false
	var lost error
	err := c.reader.Watch(ctx, scope, func(ev driver.Event) {
		switch {
		case done:
		case ev.Type == driver.Reset:
			clear(seen)
		case ev.Type == driver.Put:
			seen.put(ev.Entry)
		case ev.Type == driver.Delete && seen[ev.Entry.Queue.Name].entryID == ev.Entry.ID:
			delete(seen, ev.Entry.Queue.Name)
		case ev.Type == driver.Synced, ev.Type == driver.Lost:
			done, lost = true, ev.Err
			cancel()
		}
	})
	if done {
		err = lost
	}
	return seen.counts(), err
}
