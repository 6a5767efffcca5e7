package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const removeResultWait = 3 * time.Second

// RemoveOnceResult deletes the result of one key of a [Once], even a malformed one, so that the next caller with that key runs
// the operation again. It reports whether the key had a result.
//
// It waits up to 3 seconds for the key's lock, and returns [ErrHeld] if the operation is still running. Other errors are those
// of [Once.Do]. The result may then remain, so call RemoveOnceResult again.
func (c *Client) RemoveOnceResult(ctx context.Context, name, key string) (removed bool, err error) {
	if err := validateName(name); err != nil {
		return false, err
	}
	records := onceRecords{c, name, defaultRetention}
	mutex, err := records.keyMutex(key)
	if err != nil {
		return false, err
	}
	err = TryDo(ctx, mutex, removeResultWait, func(ctx context.Context, _ *Hold) (err error) {
		if err := records.importCounted(ctx); err != nil { // a later import would restore the result
			return c.mapError(err)
		}
		removed, err = c.clearValue(ctx, records.register(key).queue)
		return err
	})
	if errors.Is(err, ErrHeld) && ctx.Err() == nil {
		return removed, fmt.Errorf("remove a result of once %q: the operation is running, so try again when it has finished: %w", name, err)
	} else if err != nil {
		return removed, fmt.Errorf("remove a result of once %q: %w", name, err)
	}
	return removed, nil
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
