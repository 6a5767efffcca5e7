package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// RemoveOnceResult deletes the result of one key of a [Once], even a malformed one, so that the next caller with that key runs
// the operation again. It reports whether the key had a result.
//
// It waits up to 3 seconds for the key's lock, and returns [ErrHeld] if the operation is still running. Other errors are those
// of [Once.Do]. The result may then remain, so call RemoveOnceResult again.
func (c *Client) RemoveOnceResult(ctx context.Context, name, key string) (removed bool, err error) {
	if err := validateName(name); err != nil {
		return false, err
	}
	l := &onceLedger{onceConfig: onceConfig{name: name}, client: c, results: onceCache{register: resultsRegister(c, name)}}
	mutex, err := l.keyMutex(key)
	if err != nil {
		return false, err
	}
	err = TryDo(ctx, mutex, 3*foldDelay, func(ctx context.Context, _ *Hold) error { // a pending fold keeps the lock
		for {
			inLedger, err := l.removeResult(ctx, key)
			removed = removed || inLedger
			if err != nil {
				return err
			}
			inRecord, err := onceRecords{client: c, name: name}.remove(ctx, key)
			removed = removed || inRecord
			if err != nil || !inLedger {
				return err
			}
			// Imports and folds copy results out of the ledger without the key's lock, so one may still restore this result.
			if err := retry.Sleep(ctx, 2*foldDelay); err != nil {
				return c.mapError(err)
			}
		}
	})
	if errors.Is(err, ErrHeld) && ctx.Err() == nil {
		return removed, fmt.Errorf("remove a result of once %q: the operation is running, so try again when it has finished: %w", name, err)
	} else if err != nil {
		return removed, fmt.Errorf("remove a result of once %q: %w", name, err)
	}
	return removed, nil
}

// removeResult deletes a key from the journal and the results register, and reports whether either had it.
func (l *onceLedger) removeResult(ctx context.Context, key string) (found bool, err error) {
	if found, err = l.client.clearValue(ctx, l.part(spaceJournal, key)); err != nil {
		return found, err
	}
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		view, err := l.results.current(ctx)
		if err != nil || view.byKey[key] == nil {
			return found, err
		}
		found = true
		err = l.results.swap(ctx, view, slices.DeleteFunc(slices.Clone(view.Value), func(r onceResult) bool { return r.Key == key }))
		if !errors.Is(err, ErrConflict) && !errors.Is(err, errOutcomeUnknown) {
			return found, err
		}
	}
}

// remove deletes a key's record, and reports whether it had one.
func (rs onceRecords) remove(ctx context.Context, key string) (found bool, err error) {
	if len(rs.name) > maxRecordsName {
		return false, nil
	}
	return rs.client.clearValue(ctx, rs.register(key).queue)
}

// clearValue deletes a register's value without decoding it, and reports whether it had one.
func (c *Client) clearValue(ctx context.Context, key driver.Queue) (found bool, err error) {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		entry, err := c.readValue(ctx, key)
		if err != nil || entry.ID == "" {
			return found, err
		}
		found = true
		if err := c.deleteValues(ctx, []driver.Entry{entry}); !errors.Is(err, driver.ErrConflict) {
			return found, c.mapError(err)
		}
	}
}
