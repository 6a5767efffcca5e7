package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Stage implements sqldb.Enqueue and postgres.EnqueuePgx, which add items in the application's transaction. It is intended
// only for those packages, which define the type of tx.
func (q *Queue[T]) Stage(ctx context.Context, tx any, items []PutItem[T]) (ids []string, err error) {
	p := &bulkPut[T]{queue: q, items: items}
	if err := p.stage(ctx, tx); err != nil {
		return nil, fmt.Errorf("enqueue into queue %q: %w", q.name, q.client.mapError(err))
	}
	for _, outcome := range p.outcomes {
		ids = append(ids, outcome.ID)
	}
	return ids, nil
}

func (p *bulkPut[T]) stage(ctx context.Context, tx any) error {
	for i, item := range p.items {
		if item.Options.Replace {
			return &PutItemError{i, &InvalidError{Field: "PutOptions.Replace", Problem: "is not supported in a transaction"}}
		}
	}
	if err := p.prepare(); err != nil {
		return err
	}
	for i := range p.items {
		if p.duplicate(i) && p.duplicateStatus(i) == PutConflict {
			return fmt.Errorf("%w: items[%d] has the ID of an earlier item, but a different value", ErrConflict, i)
		}
	}
	client := p.queue.client
	if client.ctx.Err() != nil {
		return ErrClosed
	}
	if enqueuer := client.store.enqueuer; enqueuer != nil {
		request := dispatch.Enqueue{Queue: p.queue.name, MaxItems: p.queue.maxItems(), Batches: p.allBatches()}
		if err := enqueuer.Enqueue(ctx, tx, request); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	return &InvalidError{Field: "queue", Problem: "is on " + client.Engine() + ", but must be in the transaction's SQL database"}
}

func (p *bulkPut[T]) allBatches() (batches [][]dispatch.NewItem) {
	for {
		g := p.nextGroup()
		if len(g.swaps) == 0 {
			return batches
		}
		batch := make([]dispatch.NewItem, len(g.swaps))
		for k, s := range g.swaps {
			i := g.indexes[k]
			batch[k] = dispatch.NewItem{Register: s.Old.Queue, Value: s.Value, Generated: p.generated(i)}
			if !p.generated(i) && !p.items[i].Options.KeepExisting {
				batch[k].Check = func(stored []byte) error {
					if p.statusBeside(i, readRecord(driver.Entry{Queue: s.Old.Queue, Value: stored}).Value) == PutConflict {
						return fmt.Errorf("items[%d]: %w", i, errOtherValue)
					}
					return nil
				}
			}
		}
		batches, p.next = append(batches, batch), g.indexes[len(batch)-1]+1
	}
}
