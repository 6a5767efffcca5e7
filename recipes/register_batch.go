package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// deleteConcurrency is the number of concurrent requests that delete registers one by one.
const deleteConcurrency = 8

// A SnapshotRef identifies the version of a register that a [Snapshot] describes, without retaining its decoded value.
// The zero SnapshotRef identifies no version.
type SnapshotRef struct{ entry driver.Entry }

// Ref returns a reference to the snapshot's version, for [Client.DeleteSnapshots].
func (s Snapshot[T]) Ref() SnapshotRef {
	if s.Version == 0 {
		return SnapshotRef{}
	}
	ref := SnapshotRef{s.entry}
	if s.register.client.store.deleter != nil {
		ref.entry.Value = nil
	}
	return ref
}

// DeleteSnapshots deletes each register that is still at the referenced version, and reports which ones it deleted. The
// references must come from distinct registers of this client. It costs one commit per 100
// registers; on ZooKeeper, a register that has changed raises that to one per register. The deletions are not atomic as a
// whole.
//
// The result has one element per reference, even with an error. Errors are [ErrUnavailable], [ErrDenied] and
// [ErrClosed]. After ErrUnavailable, a register that is not reported may have been deleted. The call is safe to retry.
func (c *Client) DeleteSnapshots(ctx context.Context, refs []SnapshotRef) (deleted []bool, err error) {
	deleted = make([]bool, len(refs))
	if c.ctx.Err() != nil {
		return deleted, ErrClosed
	}
	var stored []int // indexes into refs
	for i, ref := range refs {
		if ref.entry.ID != "" {
			stored = append(stored, i)
		}
	}
	for indexes := range slices.Chunk(stored, driver.MaxBatch) {
		batch := make([]driver.Entry, len(indexes))
		for j, i := range indexes {
			batch[j] = refs[i].entry
		}
		done, err := c.deleteBatch(ctx, batch)
		for j, i := range indexes {
			deleted[i] = done[j]
		}
		if err != nil {
			return deleted, fmt.Errorf("delete registers: %w", c.mapError(err))
		}
	}
	return deleted, nil
}

// deleteBatch deletes up to driver.MaxBatch registers. If the store rejects the batch, it deletes them one by one,
// because the cause may be the batch's size or a single register.
func (c *Client) deleteBatch(ctx context.Context, batch []driver.Entry) (deleted []bool, err error) {
	deleted = make([]bool, len(batch))
	if d := c.store.deleter; d != nil {
		if deleted, err = d.DeleteBatch(ctx, batch); !isRejection(err) {
			return deleted, err
		}
	}
	var once sync.Once
	var rejection error
	err = parallel.For(ctx, len(batch), deleteConcurrency, func(ctx context.Context, i int) error {
		if deleted[i] {
			return nil
		}
		_, err := c.store.Swap(ctx, batch[i], nil)
		switch {
		case err == nil:
			deleted[i] = true
		case errors.Is(err, driver.ErrConflict):
		case isRejection(err): // it may affect only this register
			once.Do(func() { rejection = err })
		default:
			return err
		}
		return nil
	})
	return deleted, cmp.Or(rejection, err)
}

// isRejection reports whether the store received a request and declined it.
func isRejection(err error) bool {
	return errors.Is(err, driver.ErrConflict) || errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrRefused)
}
