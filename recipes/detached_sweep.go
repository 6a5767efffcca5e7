package recipes

import (
	"context"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// If each order has its own lock, no client ever comes across an expired hold. In a store that expires none by itself, the
// clients that create holds therefore list all locks from time to time.
const (
	minSweepInterval = time.Minute
	sweepDivisor     = 100 // a client spends at most this fraction of its time on sweeps
	// Of the clients that are closed before their first sweep, such as commands, one in closeSweepOdds sweeps in Close.
	closeSweepOdds    = 16
	closeSweepTimeout = time.Second
)

// A holdSweeper removes the expired holds of all locks. It is safe for concurrent use.
type holdSweeper struct {
	mu      sync.Mutex
	running bool
	created bool // a hold was created since the last sweep began
	owed    bool // Close must sweep
}

// noteHold starts the sweeps if the store needs them. They continue for as long as any detached hold exists.
func (w *holdSweeper) noteHold(c *Client, key HoldKey) {
	if c.store == nil || c.store.reaper == nil || !c.store.detachesEntries {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.created = true
	if !w.running {
		w.running, w.owed = true, crc32.ChecksumIEEE([]byte(key.id))%closeSweepOdds == 0
		c.spawn(func() { w.run(c) })
	}
}

func (w *holdSweeper) run(c *Client) {
	for interval, running := minSweepInterval, true; running && retry.Sleep(c.ctx, interval) == nil; {
		w.mu.Lock()
		w.created, w.owed = false, false
		w.mu.Unlock()
		start := time.Now()
		remaining := sweepHolds(c.ctx, c)
		interval = max(minSweepInterval, sweepDivisor*min(time.Since(start), minSweepInterval))
		w.mu.Lock()
		running = remaining || w.created
		w.running = running
		w.mu.Unlock()
	}
}

func (w *holdSweeper) close(ctx context.Context, c *Client) {
	w.mu.Lock()
	owed := w.owed
	w.mu.Unlock()
	if owed {
		ctx, cancel := context.WithTimeout(ctx, closeSweepTimeout)
		defer cancel()
		sweepHolds(ctx, c)
	}
}

// sweepHolds reports whether a later sweep may find more. A failure blocks no lock, and the next sweep makes up for it.
func sweepHolds(ctx context.Context, c *Client) (remaining bool) {
	entries, err := c.reader.List(ctx, driver.Scope{Space: driver.SpaceLock, Prefix: true, Partial: true})
	return err != nil && !isPermanent(err) || slices.ContainsFunc(entries, isDetachable)
}
