package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A client caches the freezes, and may rely on them for freezeValidity from the time at which it sent the read. Freeze
// waits for longer than that after its write, so it needs no confirmation from any client, and a dead one cannot delay
// it. As with a session's deadline, the clocks need to run at similar rates, but need not agree. Every grant checks
// the cache, but an idle client reads nothing.
//
// All versions must agree on these durations: a client must never rely on a read for longer than any Freeze waits.
const (
	freezeValidity = 4 * time.Second
	freezeDelay    = freezeValidity + freezeValidity/marginDivisor
	freezeRefresh  = freezeValidity / 2                // the age at which a client that uses locks reads again
	freezeExpiring = freezeValidity - freezeValidity/8 // the age at which a read may expire during another request
)

// A freezeCache holds a client's latest read of the freezes.
type freezeCache struct {
	latest atomic.Pointer[freezeRead] // the latest successful read, or nil

	mu       sync.Mutex
	inFlight *freezeRead
	keepers  int                // see keepFreezesFresh
	stop     context.CancelFunc // stops the goroutine that runs while there are keepers
}

// A freezeRead is one read of the freezes. Concurrent callers share it.
type freezeRead struct {
	sent  time.Time
	early bool          // see readFreezesEarly
	done  chan struct{} // closed when the remaining fields are set

	table  freezeTable
	stored driver.Entry
	err    error
	warned bool // table may be incomplete, and the client has said so
}

// youngerThan reports whether r, which may be nil, was sent less than d ago. It also checks the wall clock, because the
// monotonic clock stops while the machine is suspended.
func (r *freezeRead) youngerThan(d time.Duration) bool {
	if r == nil {
		return false
	}
	now := time.Now()
	return now.Sub(r.sent) < d && now.Round(0).Sub(r.sent.Round(0)) < d
}

// prefetchFreezes starts a read if the cache is getting old, so that it overlaps with the caller's next request.
func (c *Client) prefetchFreezes() { c.refreshFreezesAt(freezeRefresh) }

// prefetchFreezesForGrant is like prefetchFreezes, for a grant that is only one request away.
func (c *Client) prefetchFreezesForGrant() { c.refreshFreezesAt(freezeExpiring) }

func (c *Client) refreshFreezesAt(age time.Duration) {
	if latest := c.freezes.latest.Load(); !latest.youngerThan(age) {
		c.startFreezeRead(latest)
	}
}

// overlapsFreezeReads reports whether prefetchFreezes is free. On a database, a concurrent request can open a second connection.
func (c *Client) overlapsFreezeReads() bool { return c.bridge == nil }

// startFreezeRead returns a read that is newer than seen, which may be nil. It starts one unless one is in flight, or
// has finished since the caller loaded seen.
func (c *Client) startFreezeRead(seen *freezeRead) *freezeRead {
	cache := &c.freezes
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if latest := cache.latest.Load(); latest != seen {
		return latest
	}
	if cache.inFlight != nil {
		return cache.inFlight
	}
	return c.sendFreezeReadLocked(false)
}

// readFreezesEarly starts the first read before the backend has been checked. It fails rather than warns, because the client
// may have no access at all.
func (c *Client) readFreezesEarly() {
	c.freezes.mu.Lock()
	defer c.freezes.mu.Unlock()
	c.sendFreezeReadLocked(true)
}

func (c *Client) sendFreezeReadLocked(early bool) *freezeRead {
	r := &freezeRead{sent: time.Now(), early: early, done: make(chan struct{})}
	if !c.spawn(func() { c.readFreezes(r) }) {
		r.err = ErrClosed
		close(r.done)
		return r
	}
	c.freezes.inFlight = r
	return r
}

// readFreezes performs r. A client that may not read the freezes warns and sees none: locking must keep working for
// users whose permissions predate freezes.
func (c *Client) readFreezes(r *freezeRead) {
	ctx, cancel := context.WithTimeout(c.ctx, c.opts.ConnectTimeout)
	defer cancel()
	var problem error
	switch r.stored, r.err = c.readValue(ctx, freezeQueue); {
	case errors.Is(r.err, ErrNoStore): // a restore may be about to bring back a freeze
	case errors.Is(r.err, ErrDenied), errors.Is(r.err, ErrInvalid):
		problem, r.err = fmt.Errorf("this client ignores freezes, because it cannot read %s/ under its root: %w", driver.SpaceFreeze, r.err), nil
	case r.err == nil:
		r.table, problem = readFreezeTable(r.stored)
	}
	if r.early && problem != nil {
		r.err, problem = problem, nil
	}
	if r.warned = problem != nil; r.warned {
		if previous := c.freezes.latest.Load(); previous == nil || !previous.warned {
			c.warn(ctx, slog.LevelError, "cannot read freezes", problem)
		}
	}
	c.freezes.mu.Lock()
	defer c.freezes.mu.Unlock()
	if c.freezes.inFlight = nil; r.err == nil {
		c.freezes.latest.Store(r)
	}
	close(r.done)
}

// awaitFreezeRead returns the result of a read that is newer than seen, which may be nil.
func (c *Client) awaitFreezeRead(ctx context.Context, seen *freezeRead) (*freezeRead, error) {
	r := c.startFreezeRead(seen)
	select {
	case <-r.done:
		if r.early && r.err != nil {
			return c.awaitFreezeRead(ctx, seen)
		}
		return r, r.err
	case <-ctx.Done():
		return nil, errdetail.Errorf(ErrUnavailable, "no reply to the request to check for a freeze: %w", ctx.Err())
	}
}

// freezesFor returns a read that is recent enough to decide whether a lock is frozen.
//
// Only a negative answer comes from the cache, so that the end of a freeze takes effect at once. A read that was sent
// during the call counts however long it took, because the answer was true at some instant of the call.
func (c *Client) freezesFor(ctx context.Context, lock freezeKey) (r *freezeRead, err error) {
	r = c.freezes.latest.Load()
	for called := time.Now(); !r.permits(lock); {
		if r, err = c.awaitFreezeRead(ctx, r); err != nil || !r.sent.Before(called) {
			break
		}
	}
	return r, err
}

// permits reports whether r, which may be nil, is still valid and allows a grant of the lock.
func (r *freezeRead) permits(lock freezeKey) bool {
	return r.youngerThan(freezeValidity) && r.table.find(lock) == nil
}

// guard returns the register that r has read, or the zero Entry if the client may not read it.
func (r *freezeRead) guard() driver.Entry {
	if r.warned && r.stored.ID == "" {
		return driver.Entry{}
	}
	return r.stored
}

// keepFreezesFresh keeps the cache valid until release is called, so that reacquiring a retained lock never waits for a
// read.
func (c *Client) keepFreezesFresh() (release func()) {
	cache := &c.freezes
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.keepers++; cache.keepers == 1 {
		var ctx context.Context
		ctx, cache.stop = context.WithCancel(c.ctx)
		c.spawn(func() {
			for retry.Sleep(ctx, freezeRefresh/2) == nil {
				c.prefetchFreezes()
			}
		})
	}
	return func() {
		cache.mu.Lock()
		defer cache.mu.Unlock()
		if cache.keepers--; cache.keepers == 0 {
			cache.stop()
		}
	}
}
