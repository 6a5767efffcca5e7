package recipes

import (
	"cmp"
	"context"
	"fmt"

	"github.com/lockctl/lockctl/recipes/driver"
)

// The defaults of QueueOptions.MaxItems.
const (
	// DefaultMaxItems applies where each worker keeps an index of all items, as on etcd and ZooKeeper.
	DefaultMaxItems = 100_000
	// DefaultMaxDatabaseItems applies where the server selects the items for the workers, as on PostgreSQL and Redis.
	DefaultMaxDatabaseItems = 2_000_000
)

func (q *Queue[T]) maxItems() int {
	if q.client.store.inspector != nil {
		return cmp.Or(q.opts.MaxItems, DefaultMaxDatabaseItems)
	}
	return cmp.Or(q.opts.MaxItems, DefaultMaxItems)
}

// reserve returns ErrFull if the queue has no room for another item.
func (q *Queue[T]) reserve(ctx context.Context) error {
	_, err := q.reserveUpTo(ctx, 1)
	return err
}

// reserveUpTo returns how many of want items the queue has room for, or ErrFull instead of 0.
func (q *Queue[T]) reserveUpTo(ctx context.Context, want int) (int, error) {
	limit := q.maxItems()
	n, room, err := q.limit.reserveUpTo(ctx, want, limit, func(ctx context.Context) (int, error) {
		return q.client.count(ctx, q.scope(driver.SpaceItem), limit)
	})
	if err != nil || room > 0 {
		return room, err
	}
	return 0, fmt.Errorf("%w: the queue has %s including dead letters, and the limit is %d; "+
		"retry when workers have caught up, remove dead letters, or raise the limit", ErrFull, pluralize(n, "item"), limit)
}
