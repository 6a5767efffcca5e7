package txstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.BatchCreator = (*Store)(nil)

// CreateBatch implements driver.BatchCreator.
func (s *Store) CreateBatch(ctx context.Context, items []driver.Entry) (created []bool, err error) {
	writes := make([]Write, len(items))
	for i, e := range items {
		writes[i] = Write{Register: e.Queue, Value: e.Value}
	}
	err = s.send(ctx, func(ctx context.Context) (err error) {
		created, err = s.ops.CreateItems(ctx, writes)
		return err
	})
	switch {
	case errors.Is(err, dispatch.ErrUnsupported):
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	case err != nil:
		return nil, err
	}
	s.wroteMany(items[0].Queue, len(items), Added, false)
	return created, nil
}
