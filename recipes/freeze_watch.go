package recipes

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"
)

// WatchFreezes yields the result of [Client.Freezes], first immediately and then whenever a freeze is set, ends or
// expires by the local clock. While the backend is unreachable, it yields only when a known freeze expires, and
// warns as described for [WithWarnings]. After [ErrConflict], it continues. The sequence ends under the same conditions as
// [Client.Watch]. It costs one watch on a single value.
func (c *Client) WatchFreezes(ctx context.Context) iter.Seq2[[]Freeze, error] {
	return func(yield func([]Freeze, error) bool) {
		type update struct {
			table freezeTable
			err   error
		}
		ctx, cancel := context.WithCancel(ctx)
		updates := make(chan update)
		go func() {
			defer close(updates)
			for stored, err := range freezeRegister[storedFreezes](c).Watch(ctx) {
				table, malformed := stored.Value.decode()
				updates <- update{table, cmp.Or(err, malformed)}
			}
		}()
		defer func() {
			cancel()
			for range updates {
				continue // until the goroutine has stopped
			}
		}()
		for last, open := <-updates; open; {
			last.table = last.table.active(time.Now())
			if !yield(slices.Clone(last.table), last.err) {
				return
			}
			select {
			case last, open = <-updates:
			case <-last.table.nextExpiry():
			}
		}
	}
}

// nextExpiry returns a channel that is ready when the first freeze expires, or nil if none does.
func (t freezeTable) nextExpiry() <-chan time.Time {
	if len(t) == 0 {
		return nil
	}
	first := t[0]
	for _, f := range t {
		if first.outlasts(f) {
			first = f
		}
	}
	if first.Until.IsZero() {
		return nil
	}
	return time.After(time.Until(first.Until))
}
