package recipes

import (
	"context"
	"fmt"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A onceCache reads and writes the results register of a Once. It transfers and decodes each version only once.
type onceCache struct {
	register *Register[onceResults]

	mu      sync.Mutex
	latest  *onceView // nil before the first read
	reading *onceRead // the read in flight, or nil
}

func resultsRegister(c *Client, name string) *Register[onceResults] {
	return &Register[onceResults]{client: c, name: name, queue: driver.Queue{Space: driver.SpaceResult, Name: name}}
}

// A onceRead is one read of the register. Concurrent callers share its result.
type onceRead struct {
	done     chan struct{} // closed when the other fields are set
	view     *onceView
	err      error
	canceled bool // err may be due to the context of the caller that performed the read
}

// cached returns the latest known version, which may be stale, or nil.
func (c *onceCache) cached() *onceView {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// current returns the register as of some instant after the call started.
func (c *onceCache) current(ctx context.Context) (*onceView, error) {
	for first := true; ; first = false {
		c.mu.Lock()
		read := c.reading
		if read == nil {
			read = &onceRead{done: make(chan struct{})}
			c.reading = read
			c.mu.Unlock()
			c.perform(ctx, read)
			return read.view, read.err
		}
		c.mu.Unlock()
		select {
		case <-read.done:
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: read: %w", c.register.describe(), mapError(ctx.Err()))
		}
		if !first && !read.canceled { // the first read started before this call, so its result may be stale
			return read.view, read.err
		}
	}
}

func (c *onceCache) perform(ctx context.Context, read *onceRead) {
	defer close(read.done)
	read.view, read.err = c.read(ctx)
	read.canceled = read.err != nil && ctx.Err() != nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading = nil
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
