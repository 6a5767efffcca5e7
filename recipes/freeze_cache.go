package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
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
	reads  flight.Group[*freezeRead]
	passed atomic.Int64 // in Unix milliseconds; the store's clock has confirmed the end of the freezes up to then

	mu      sync.Mutex
	keepers int                // see keepFreezesFresh
	stop    context.CancelFunc // stops the goroutine that runs while there are keepers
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
	if !c.freezes.latest.Load().youngerThan(age) {
		flight.Any(&c.freezes.reads, c.freezeRequest(func(r *freezeRead) bool { return r.youngerThan(age) }))
	}
}

// overlapsFreezeReads reports whether prefetchFreezes is free. On a database, a concurrent request can open a second connection.
func (c *Client) overlapsFreezeReads() bool { return c.bridge == nil }

// freezeRequest returns a request that reads the freezes, unless usable accepts the latest read, which may be nil.
func (c *Client) freezeRequest(usable func(*freezeRead) bool) flight.Request[*freezeRead] {
	request := sharedRequest(c, nil, func(ctx context.Context) (*freezeRead, error) { return c.readFreezes(ctx, false) })
	request.Cached = func() (*freezeRead, bool) {
		r := c.freezes.latest.Load()
		return r, usable(r)
	}
	return request
}

// readFreezesEarly starts the first read before the backend has been checked. Its error is not reported, because the client
// may have no access at all.
func (c *Client) readFreezesEarly() {
	flight.Any(&c.freezes.reads, sharedRequest(c, nil, func(ctx context.Context) (*freezeRead, error) { return c.readFreezes(ctx, true) }))
}

// readFreezes updates the cache.
func (c *Client) readFreezes(ctx context.Context, early bool) (*freezeRead, error) {
	r, err := c.loadFreezes(ctx)
	if errors.Is(err, ErrDenied) {
		err = fmt.Errorf("cannot check for a freeze; allow this client to read %s/ under its root: %w", driver.SpaceFreeze, err)
	}
	switch previous := c.freezes.latest.Load(); {
	case early && (err != nil || r.malformed != nil):
		return nil, errEarly
	case err != nil: // even ErrNoStore, because a restore may be about to bring back a freeze
		return nil, err
	case r.malformed != nil && (previous == nil || previous.malformed == nil):
		c.warn(ctx, slog.LevelError, "cannot read freezes", r.malformed)
	}
	c.freezes.latest.Store(r)
	return r, nil
}

// awaitFirstFreezeRead waits until the client has read the freezes, or an attempt has failed. It fails only if ctx is done, or the client
// may not read them.
func (c *Client) awaitFirstFreezeRead(ctx context.Context) error {
	for {
		_, err := flight.Any(&c.freezes.reads, c.freezeRequest(func(r *freezeRead) bool { return r != nil })).Wait(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return noFreezeReply(ctx)
		case errors.Is(err, ErrDenied):
			return err
		case !errors.Is(err, errEarly):
			return nil
		}
	}
}

// freezesFor returns a read that is recent enough to decide whether a lock is frozen.
//
// Only a negative answer comes from the cache, so that the end of a freeze takes effect at once. A read that was sent
// during the call counts however long it took, because the answer was true at some instant of the call.
func (c *Client) freezesFor(ctx context.Context, lock freezeKey) (*freezeRead, error) {
	if r := c.freezes.latest.Load(); r.permits(lock) {
		return r, nil
	}
	r, err := flight.Fresh(ctx, &c.freezes.reads, c.freezeRequest(func(r *freezeRead) bool { return r.permits(lock) }))
	if err != nil && ctx.Err() != nil {
		return nil, noFreezeReply(ctx)
	}
	return r, err
}

func noFreezeReply(ctx context.Context) error {
	return errdetail.Errorf(ErrUnavailable, "no reply to the request to check for a freeze: %w", ctx.Err())
}

// permits reports whether r, which may be nil, is still valid and allows a grant of the lock.
func (r *freezeRead) permits(lock freezeKey) bool {
	return r.youngerThan(freezeValidity) && r.table.find(lock) == nil
}

// keepFreezesFresh keeps the cache valid until release is called, so that reacquiring a retained lock never waits for a
// read.
func (c *Client) keepFreezesFresh() (release func()) {
	cache := &c.freezes
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.keepers++
	if cache.keepers == 1 {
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
		cache.keepers--
		if cache.keepers == 0 {
			cache.stop()
		}
	}
}
