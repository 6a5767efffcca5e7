package recipes

import (
	"context"
	"crypto/rand"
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
	// markerPruneInterval is the minimum time between two searches for old markers in a space.
	markerPruneInterval = time.Hour
	// lastPruneName is the name of the marker that records the last search in its space. No object can have it.
	lastPruneName = driver.PartSeparator + "pruned"
)

// isMarker reports whether e is the marker of a lifted barrier or a removed latch.
func isMarker(e driver.Entry) bool {
	return e.Queue.Space == driver.SpaceBarrier && readBarrierState(e) == nil || e.Queue.Space == driver.SpaceLatch && readLatchState(e) == nil
}

// pruneMarkers deletes the old markers in a space, which would accumulate if names are not reused. marker is a value that isMarker
// accepts, and last is the Unix time of the client's previous attempt.
func (c *Client) pruneMarkers(ctx context.Context, space string, marker any, last *atomic.Int64) {
	if time.Since(time.Unix(last.Load(), 0)) < markerPruneInterval {
		return
	}
	last.Store(time.Now().Unix())
	due, err := c.startPrune(ctx, space, marker)
	if due {
		err = c.deleteOldMarkers(ctx, space)
	}
	// A client may be restricted to its own names, and another client may have reused a name.
	if err != nil && !errors.Is(mapError(err), ErrDenied) && !errors.Is(err, driver.ErrConflict) {
		c.warn(ctx, slog.LevelWarn, "cannot prune markers", fmt.Errorf("delete old %s markers: %w", space, err))
	}
}

// startPrune reports whether it is this client's turn to search a space. Otherwise, each run of a command would read all of it.
func (c *Client) startPrune(ctx context.Context, space string, marker any) (due bool, _ error) {
	previous, err := c.readValue(ctx, driver.Queue{Space: space, Name: lastPruneName})
	if _, written, _ := readStored[struct{}](previous); err != nil || time.Since(written.At).Abs() < markerPruneInterval {
		return false, err
	}
	value, err := marshal(marker)
	if err == nil {
		_, err = c.swapOnce(ctx, previous, envelope{ID: rand.Text(), By: c.opts.Owner, At: time.Now().UTC(), Value: value}.encode(), 0)
	}
	return err == nil, err
}

func (c *Client) deleteOldMarkers(ctx context.Context, space string) error {
	entries, err := c.list(ctx, driver.Scope{Space: space, Prefix: true})
	if err != nil {
		return err
	}
	return c.deleteValues(ctx, slices.DeleteFunc(entries, func(e driver.Entry) bool {
		_, written, _ := readStored[struct{}](e)
		return time.Since(written.At) < markerRetention || !isMarker(e)
	}))
}
