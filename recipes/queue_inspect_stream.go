package recipes

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/recipes/driver"
)

// maxListedItems is the size of the largest queue that eachItem reads at once, if the store can stream it instead.
const maxListedItems = 100

// eachItem reports all stored items like the start of a watch, without holding many values at once. It does not map errors.
func (q *Queue[T]) eachItem(ctx context.Context, sink func(driver.Event)) error {
	c, scope := q.client, q.scope(driver.SpaceItem)
	if c.store.inspector == nil && c.store.counter != nil {
		switch n, err := c.store.counter.Count(ctx, scope, maxListedItems); {
		case err != nil && !errors.Is(err, errors.ErrUnsupported):
			return err
		case n > maxListedItems:
			return c.streamSnapshot(ctx, scope, sink)
		}
	}
	entries, err := c.reader.List(ctx, scope)
	for _, e := range entries {
		sink(driver.Event{Type: driver.Put, Entry: e})
	}
	return err
}

// streamSnapshot reports the events of a watch until its snapshot is complete.
func (c *Client) streamSnapshot(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := false
	var lost error
	err := c.reader.Watch(ctx, scope, func(ev driver.Event) {
		switch {
		case done:
		case ev.Type == driver.Synced, ev.Type == driver.Lost:
			done, lost = true, ev.Err
			cancel()
		default:
			sink(ev)
		}
	})
	if done {
		return lost
	}
	return err
}
