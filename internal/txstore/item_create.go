package txstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var (
	_ driver.BatchCreator = (*Store)(nil)
	_ batch.Store         = (*Store)(nil)
)

// CreateBatch implements driver.BatchCreator.
func (s *Store) CreateBatch(ctx context.Context, items []driver.Entry) (created []bool, err error) {
	last := items[len(items)-1] // workers remove the last item last
	err = s.create(ctx, Write{Register: last.Queue, Value: last.Value}, func(until time.Time) error {
		writes := make([]Write, len(items))
		for i, e := range items {
			writes[i] = Write{Register: e.Queue, Value: e.Value, Until: until}
		}
		return s.send(ctx, func(ctx context.Context) (err error) {
			created, err = s.ops.CreateItems(ctx, writes)
			return err
		})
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

// SwapBatch implements batch.Store.
func (s *Store) SwapBatch(ctx context.Context, swaps []batch.Swap) (applied []bool, err error) {
	swaps = swaps[:min(len(swaps), MaxSwapped)]
	quiet := s.quiet(swaps[0].Old.Queue, false)
	err = s.create(ctx, ItemWrite(swaps[len(swaps)-1], quiet), func(until time.Time) error {
		request := slices.Clone(swaps)
		for i := range request {
			request[i].Until = until
		}
		return s.send(ctx, func(ctx context.Context) (err error) {
			applied, err = s.ops.SwapItems(ctx, request, quiet)
			return err
		})
	})
	switch {
	case errors.Is(err, dispatch.ErrUnsupported):
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	case err != nil:
		return make([]bool, len(swaps)), err
	}
	for i, ok := range applied {
		if w := ItemWrite(swaps[i], quiet); ok {
			s.wrote(w.Register, w.hint(), quiet)
		}
	}
	return applied, nil
}
