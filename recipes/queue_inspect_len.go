package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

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
	if c := q.client; c.store.inspector != nil {
		if tally, err := c.tallyItems(ctx, q.name); !errors.Is(err, dispatch.ErrUnsupported) {
			return itemCounts{tally.Pending(), tally.Dead}, err
		}
	}
	seen := seenItems{}
	err := q.eachItem(ctx, func(ev driver.Event) {
		switch {
		case ev.Type == driver.Reset:
			clear(seen)
		case ev.Type == driver.Put:
			seen.put(ev.Entry)
		case ev.Type == driver.Delete && seen[ev.Entry.Queue.Name].entryID == ev.Entry.ID:
			delete(seen, ev.Entry.Queue.Name)
		}
	})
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
