package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Lifting a barrier or removing an open latch replaces its value with a marker, which listings hide. A waiter can skip states, so
// it could not otherwise tell that from a deletion by an operator, a restore or a failover.

const (
	// markerRetention is the minimum age of a marker that is pruned. A waiter that has been disconnected for longer fails.
	markerRetention = 24 * time.Hour
	// markerPruneInterval is the minimum time between a client's searches for old markers in a space.
	markerPruneInterval = time.Hour
)

// isMarker reports whether e is the marker of a lifted barrier or a removed latch.
func isMarker(e driver.Entry) bool {
	return e.Queue.Space == driver.SpaceBarrier && readBarrierState(e) == nil || e.Queue.Space == driver.SpaceLatch && readLatchState(e) == nil
}

// pruneMarkers deletes the old markers in a space, which would accumulate if names are not reused. last is the Unix time of the
// client's previous search.
func (c *Client) pruneMarkers(ctx context.Context, space string, last *atomic.Int64) {
	if time.Since(time.Unix(last.Load(), 0)) < markerPruneInterval {
		return
	}
	last.Store(time.Now().Unix())
	entries, err := c.list(ctx, driver.Scope{Space: space, Prefix: true})
	if err == nil {
		err = c.deleteValues(ctx, slices.DeleteFunc(entries, func(e driver.Entry) bool {
			_, written, _ := readStored[struct{}](e)
			return time.Since(written.At) < markerRetention || !isMarker(e)
		}))
	}
	// A client may be restricted to its own names, and another client may have reused a name.
	if err != nil && !errors.Is(mapError(err), ErrDenied) && !errors.Is(err, driver.ErrConflict) {
		c.warn(ctx, slog.LevelWarn, "cannot prune markers", fmt.Errorf("delete old %s markers: %w", space, err))
	}
}
