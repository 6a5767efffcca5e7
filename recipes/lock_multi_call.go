package recipes

import (
	"context"
	"sync"
	"sync/atomic"
)

// A multiCall tells the acquisition of a lock that it is part of a Multi. The contexts of the holds inherit it, so it
// applies only until it has ended.
type multiCall struct {
	outer          *Hold // the caller's innermost hold, or nil
	multi          *MultiHold
	batch          multiBatch
	gaveWay, ended atomic.Bool

	// The holds of the call form a chain through Hold.outer, from last up to base, which is the innermost hold in the caller's context.
	// held indexes that part of the chain, so that an acquisition takes constant time however many precede it.
	mu         sync.Mutex
	base, last *Hold
	held       map[lockID]*Hold
}

type multiCallKey struct{}

// multiCallOf returns the call that ctx belongs to, or nil.
func multiCallOf(ctx context.Context) *multiCall {
	if call, ok := ctx.Value(multiCallKey{}).(*multiCall); ok && !call.ended.Load() {
		return call
	}
	return nil
}

// add records a hold that the call has acquired, and any that its Locker has acquired on the way.
func (c *multiCall) add(hold *Hold) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for h := hold; h != nil && h != c.last; h = h.outer {
		if h.ctx.Err() == nil {
			c.held[h.lockID()] = h
		}
	}
	c.last = hold
}

// skipOthers returns where to search a chain that starts at h for a live hold of the given lock. c may be nil.
func (c *multiCall) skipOthers(h *Hold, id lockID) *Hold {
	if c == nil {
		return h
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if h != c.last {
		return h
	}
	if own := c.held[id]; own != nil && own.ctx.Err() == nil {
		return own
	}
	return c.base
}

// end removes the entries that the call no longer needs.
func (c *multiCall) end() {
	c.batch.abandon()
	c.ended.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last, c.held = nil, nil // the contexts of the holds keep c alive
}

// giveWay releases the locks that the call has acquired so far. c may be nil.
func (c *multiCall) giveWay() {
	if c != nil && !c.gaveWay.Swap(true) {
		c.batch.abandon()
		c.multi.abandon()
	}
}

// enclosingHold returns the innermost hold under which the caller works, or nil. The holds of an incomplete Multi do not
// count, because no work has started under them.
func enclosingHold(ctx context.Context) *Hold {
	if call := multiCallOf(ctx); call != nil {
		return call.outer
	}
	h, _ := ctx.Value(holdKey{}).(*Hold)
	return h
}

// nextContext returns the context for the call's next acquisition. It has the previous hold as its innermost one, but is not derived
// from that hold's context: each lookup of a value would then visit all earlier holds.
func (c *multiCall) nextContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, holdKey{}, c.last)
}
