package k8s

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An acquireGroup serializes one client's attempts to acquire a lock, and shares their results. Every release wakes all
// waiters, and their requests would otherwise burden the cluster's API server.
type acquireGroup struct {
	mu     sync.Mutex
	queues map[string]*acquireQueue // by lock name, while the queue has callers
}

type acquireQueue struct {
	callers   int           // guarded by acquireGroup.mu
	sem       chan struct{} // held during an attempt; guards the fields below
	lastStart time.Time     // start of the last attempt that got an answer
	holder    driver.Lease  // the holder that it found
}

// do calls acquire, unless an attempt that started after this call has already found another holder.
func (g *acquireGroup) do(ctx context.Context, want driver.Lease, acquire func() (driver.Lease, error)) (driver.Lease, error) {
	called, q := time.Now(), g.addCallers(want.Name, 1)
	defer g.addCallers(want.Name, -1)
	select {
	case q.sem <- struct{}{}:
		defer func() { <-q.sem }()
	case <-ctx.Done():
		return want, ctx.Err()
	}
	if q.lastStart.After(called) && q.holder.ID != want.ID {
		return q.holder, driver.ErrTaken
	}
	start := time.Now()
	holder, err := acquire()
	if err == nil || errors.Is(err, driver.ErrTaken) {
		q.lastStart, q.holder = start, holder
	}
	return holder, err
}

// addCallers adjusts the number of callers in a lock's queue, creating or deleting the queue as needed.
func (g *acquireGroup) addCallers(name string, delta int) *acquireQueue {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[name]
	if q == nil {
		q = &acquireQueue{sem: make(chan struct{}, 1)}
		g.queues[name] = q
	}
	q.callers += delta
	if q.callers == 0 {
		delete(g.queues, name)
	}
	return q
}
