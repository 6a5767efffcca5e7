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
	n, err := readUntilClosed(ctx, q.client, q.countUnfinished)
	if err != nil {
		return 0, fmt.Errorf("list queue %q: %w", q.name, err)
	}
	return n, nil
}

func (q *Queue[T]) countUnfinished(ctx context.Context) (int, error) {
	c, scope := q.client, q.scope(driver.SpaceItem)
	if c.store.inspector != nil {
		if tally, err := c.tallyItems(ctx, q.name); !errors.Is(err, dispatch.ErrUnsupported) {
			return tally.Pending(), err
		}
	} else if c.store.counter != nil {
		switch n, err := c.store.counter.Count(ctx, scope, maxListedForLen); {
		case err != nil && !errors.Is(err, errors.ErrUnsupported):
			return 0, err
		case n > maxListedForLen:
			return c.streamPending(ctx, scope)
		}
	}
	entries, err := c.reader.List(ctx, scope)
	pending := pendingItems{}
	for _, e := range entries {
		pending.put(e)
	}
	return len(pending), err
}

// pendingItems has the entry ID of each item that is not a dead letter, by register name.
type pendingItems map[string]string

// put records an item. A write can briefly show two entries; the later one is current.
func (p pendingItems) put(e driver.Entry) {
	if p[e.Queue.Name] = e.ID; readRecord(e).Dead != "" {
		delete(p, e.Queue.Name)
	}
}

// streamPending counts the pending items in the snapshot of a watch, which does not hold all values at once.
func (c *Client) streamPending(ctx context.Context, scope driver.Scope) (int, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pending, done := pendingItems{}, false
	var lost error
	err := c.reader.Watch(ctx, scope, func(ev driver.Event) {
		switch {
		case done:
		case ev.Type == driver.Reset:
			clear(pending)
		case ev.Type == driver.Put:
			pending.put(ev.Entry)
		case ev.Type == driver.Delete && pending[ev.Entry.Queue.Name] == ev.Entry.ID:
			delete(pending, ev.Entry.Queue.Name)
		case ev.Type == driver.Synced, ev.Type == driver.Lost:
			done, lost = true, ev.Err
			cancel()
		}
	})
	if done {
		err = lost
	}
	return len(pending), err
}
