package dynamodb

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// sharedReadTimeout is the maximum duration of a shared read.
const sharedReadTimeout = 5 * time.Second

// A readGroup coalesces concurrent reads of the same item, because a process can have many waiters for one lock. A
// shared read starts after every caller has joined it, so no caller sees stale data.
type readGroup struct {
	ctx  context.Context // canceled by close
	stop context.CancelFunc

	mu       sync.Mutex
	closed   bool
	inFlight map[string]*sharedRead // by lock name
	wg       sync.WaitGroup
}

// A sharedRead is one read and its result.
type sharedRead struct {
	deadline time.Time
	done     chan struct{} // closed when the result is set
	item     item
	found    bool
	err      error
	next     *sharedRead // starts when this read ends; guarded by readGroup.mu

	sem    chan struct{} // held by the caller that is trying to acquire the lock
	holder *driver.Lease // the holder after that attempt, so the others can skip theirs; guarded by sem
}

func newReadGroup() *readGroup {
	g := &readGroup{inFlight: map[string]*sharedRead{}}
	g.ctx, g.stop = context.WithCancel(context.Background())
	return g
}

// read starts a read of the item, or joins the one that is queued behind the read in flight.
func (g *readGroup) read(ctx context.Context, name string, get func(context.Context, string) (item, bool, error)) (*sharedRead, error) {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return nil, driver.ErrClosed
	}
	read := &sharedRead{done: make(chan struct{}), sem: make(chan struct{}, 1), deadline: time.Now().Add(sharedReadTimeout)}
	if deadline, ok := ctx.Deadline(); ok && deadline.Before(read.deadline) {
		read.deadline = deadline
	}
	switch current := g.inFlight[name]; {
	case current == nil:
		g.inFlight[name] = read
		g.wg.Go(func() { g.run(name, read, get) })
	case current.next == nil:
		current.next = read
	default:
		read = current.next
	}
	g.mu.Unlock()
	select {
	case <-read.done:
		return read, read.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// run performs a read, and then any reads that were queued behind it.
func (g *readGroup) run(name string, current *sharedRead, get func(context.Context, string) (item, bool, error)) {
	for current != nil {
		ctx, cancel := context.WithDeadline(g.ctx, current.deadline)
		current.item, current.found, current.err = get(ctx, name)
		cancel()
		g.mu.Lock()
		close(current.done)
		if current = current.next; current != nil {
			g.inFlight[name] = current
		} else {
			delete(g.inFlight, name)
		}
		g.mu.Unlock()
	}
}

func (g *readGroup) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.stop()
	g.wg.Wait()
}
