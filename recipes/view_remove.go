package recipes

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Remove removes what is stored of an object that nobody uses, so that its name can be used
// anew: the value of a register or a counter, a latch, a barrier, the count of a double
// barrier, the results of a Once, all items of a queue and its pause, a limiter, the limit of a semaphore,
// what is known of a job. KindLock stands for both of the last; other locks, groups and
// partitions store nothing. Removing what is not there is no error.
//
// It returns ErrConflict, and removes nothing, if someone takes part: holds the lock, waits in
// its line, works on an item. It does not keep anyone from beginning to meanwhile. Other errors
// are ErrInvalid, ErrUnavailable, ErrDenied and ErrClosed; some of it may be gone then, so call
// it again. It costs up to three reads, and a commit for each value.
func (c *Client) Remove(ctx context.Context, kind Kind, name string) error {
	if err := validateName(name); err != nil {
		return err
	}
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) { // what has changed, or may be gone, is seen then
		values, err := c.stored(ctx, kind, name)
		if err != nil {
			return fmt.Errorf("remove %s %q: %w", kind, name, err)
		}
		settled := true
		for _, value := range values {
			_, err := c.store.Swap(ctx, value, nil)
			if permanent(err) {
				return fmt.Errorf("remove %s %q: %w", kind, name, fault(err))
			}
			settled = settled && err == nil
		}
		if settled {
			return nil
		}
	}
}

// stored lists the values of an object, and fails if someone takes part in it.
func (c *Client) stored(ctx context.Context, kind Kind, name string) ([]driver.Entry, error) {
	var values []driver.Entry
	for _, space := range kind.spaces() {
		entries, err := c.list(ctx, Filter{Name: name}.scope(space))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if object, _, _ := partOf(e.Queue); object.name != name {
				continue // it only begins like this one
			}
			if !space.values && !isPause(e.Queue) {
				return nil, fmt.Errorf("%w: in use by %s", ErrConflict, readEntry(e).who())
			}
			values = append(values, e)
		}
	}
	return values, nil
}
