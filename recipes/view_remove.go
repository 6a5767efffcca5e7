package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Remove deletes the stored state of an unused object so that its name can be reused. Removing an object that
// does not exist is not an error. Depending on the kind, Remove deletes:
//
//   - a register, counter, latch, barrier or rate limiter
//   - the member count of a double barrier
//   - the results of a [Once]
//   - all items of a queue, and its pause
//   - the limit of a semaphore, or the state and the pause of a job; [KindLock] selects both
//
// Groups, partitions and other locks have no stored state. The waiters of a closed latch or of a barrier fail with [ErrConflict].
//
// If the object has a holder, waiter or worker, Remove deletes nothing and returns [ErrConflict]. It does not
// prevent a process from starting to use the object during the call. Other errors are [ErrInvalid],
// [ErrUnavailable], [ErrDenied] and [ErrClosed]. The removal may then be incomplete, so call Remove again.
//
// Remove costs up to five listings, and one per page of the results of a Once or of the items of a large queue,
// plus the commits of [Client.DeleteSnapshots].
func (c *Client) Remove(ctx context.Context, kind Kind, name string) error {
	if err := validateName(name); err != nil {
		return err
	}
	if kind == KindQueue {
		if err := c.removeItemPages(ctx, name); err != nil && !errors.Is(err, errNotPaged) {
			return fmt.Errorf("remove %s %q: %w", kind, name, err)
		}
	}
	if kind == KindOnce {
		defer oncesOf(c).removed(name)
	}
	if kind == KindLatch { // the waiters of an open latch need its marker
		latch, _ := c.Latch(name, 1) // the arguments are valid, and Remove ignores the count
		if err := latch.Remove(ctx); !errors.Is(err, ErrConflict) {
			return err
		}
	}
	var failingSince time.Time                              // of the first in a series of failures other than conflicts
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) { // after a failed delete, list the values again
		values, err := c.storedValues(ctx, kind, name, kind.spaces())
		if err == nil && kind == KindOnce { // first, so that an interrupted removal leaves the object visible
			err = onceRecords{client: c, name: name}.deleteAll(ctx)
		}
		if err != nil {
			return fmt.Errorf("remove %s %q: %w", kind, name, err)
		}
		switch err := c.deleteValues(ctx, values); {
		case err == nil:
			return nil
		case errors.Is(err, driver.ErrConflict):
			failingSince = time.Time{}
		case isPermanent(err), !failingSince.IsZero() && time.Since(failingSince) > c.opts.ConnectTimeout: // reads work, but writes don't
			return fmt.Errorf("remove %s %q: %w", kind, name, mapError(err))
		case failingSince.IsZero():
			failingSince = time.Now()
		}
	}
}

// removeItemPages deletes the items of a large queue without holding them all in memory. It skips items that change meanwhile.
func (c *Client) removeItemPages(ctx context.Context, name string) error {
	workers := slices.DeleteFunc(slices.Clone(KindQueue.spaces()), func(s space) bool { return s.values })
	for page, err := range c.itemPages(ctx, dispatch.Page{Queue: name, Now: time.Now(), Headers: true}, pagedStates) {
		if err == nil {
			_, err = c.storedValues(ctx, KindQueue, name, workers)
		}
		if err != nil {
			return err
		}
		if err := c.deleteValues(ctx, page.items); err != nil && !errors.Is(err, driver.ErrConflict) {
			return mapError(err)
		}
	}
	return nil
}

// deleteValues deletes register entries in batches. It returns driver.ErrConflict if any of them has changed.
func (c *Client) deleteValues(ctx context.Context, values []driver.Entry) (conflict error) {
	for batch := range slices.Chunk(values, driver.MaxBatch) {
		deleted, err := c.deleteBatch(ctx, batch)
		if err != nil {
			return err
		}
		if slices.Contains(deleted, false) {
			conflict = driver.ErrConflict
		}
	}
	return conflict
}

// storedValues returns the register entries of an object in the given spaces. It fails if the object has participants.
func (c *Client) storedValues(ctx context.Context, kind Kind, name string, spaces []space) ([]driver.Entry, error) {
	var values []driver.Entry
	for _, space := range spaces {
		entries, err := c.listSpace(ctx, Filter{Name: name}, space)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if !space.values && !isPause(e.Queue) {
				return nil, fmt.Errorf("%w: in use by %s", ErrConflict, readEntry(e).who())
			}
			if !isMarker(e) {
				values = append(values, e)
			}
		}
	}
	if kind == KindOnce { // see once_import.go
		journal, err := c.list(ctx, driver.Scope{Space: spaceJournal, Name: name + driver.PartSeparator, Prefix: true})
		return append(journal, values...), err
	}
	return values, nil
}
