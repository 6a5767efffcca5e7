package recipes

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/recipes/driver"
)

// DefaultMaxItems is the default of QueueOptions.MaxItems.
const DefaultMaxItems = 100_000

// reserve returns ErrFull if the queue has no room for another item.
func (q *Queue[T]) reserve(ctx context.Context) error {
	limit := q.opts.MaxItems
	n, ok, err := q.limit.reserve(ctx, limit, func(ctx context.Context) (int, error) {
		return q.client.count(ctx, q.scope(driver.SpaceItem), limit)
	})
	if err != nil || ok {
		return err
	}
	return fmt.Errorf("%w: the queue has %s including dead letters, and the limit is %d; "+
		"retry when workers have caught up, remove dead letters, or raise the limit", ErrFull, pluralize(n, "item"), limit)
}
