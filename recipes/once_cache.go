package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A onceCache reads and writes the results register of a Once. It transfers and decodes each version only once.
type onceCache struct {
	register *Register[onceResults]
	reads    flight.Group[*onceView]

	mu     sync.Mutex
	latest *onceView // nil before the first read
}

func resultsRegister(c *Client, name string) *Register[onceResults] {
	return &Register[onceResults]{client: c, name: name, queue: driver.Queue{Space: driver.SpaceResult, Name: name}}
}

// errReaderCanceled tells the callers that shared a read to repeat it, because it failed with the context of another caller.
var errReaderCanceled = errors.New("the caller that performed the read was canceled")

// cached returns the latest known version, which may be stale, or nil.
func (c *onceCache) cached() *onceView {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// current returns the register as of some instant after the call started.
func (c *onceCache) current(ctx context.Context) (*onceView, error) {
	for {
		var own error // the result if this caller performs the read
		view, err := flight.Fresh(ctx, &c.reads, flight.Request[*onceView]{Do: func() (view *onceView, _ error) {
			view, own = c.read(ctx)
			if own != nil && ctx.Err() != nil {
				return nil, errReaderCanceled
			}
			return view, own
		}})
		switch {
		case own != nil:
			return nil, own
		case err != nil && ctx.Err() != nil:
			return nil, fmt.Errorf("%s: read: %w", c.register.describe(), mapError(ctx.Err()))
		case !errors.Is(err, errReaderCanceled):
			return view, err
		}
	}
}

// read reads the register's value, unless the cached version is still current.
func (c *onceCache) read(ctx context.Context) (*onceView, error) {
	r := c.register
	if view := c.cached(); view != nil && view.Version != 0 {
		ids, err := r.client.list(ctx, driver.Scope{Space: r.queue.Space, Name: r.queue.Name, IDsOnly: true})
		if err != nil {
			return nil, fmt.Errorf("%s: read: %w", r.describe(), err)
		}
		for _, v := range []*onceView{view, c.cached()} { // a write of this client may have finished meanwhile
			if len(ids) == 1 && ids[0].ID == v.entry.ID && (ids[0].Version == 0 || ids[0].Version == v.entry.Version) {
				return v, nil
			}
		}
	}
	snapshot, err := r.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return c.remember(snapshot), nil
}

// swap replaces old with results. Errors are those of Snapshot.Swap.
func (c *onceCache) swap(ctx context.Context, old *onceView, results onceResults) error {
	snapshot, err := old.Swap(ctx, results)
	if snapshot.Known() {
		c.remember(snapshot)
	}
	return err
}

// remember caches snapshot and returns its view. Replies can arrive out of order, so the cache may go back to an
// older version. That costs only a read, because current always validates the cache.
func (c *onceCache) remember(snapshot Snapshot[onceResults]) *onceView {
	view := newOnceView(snapshot)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latest = view
	return view
}
