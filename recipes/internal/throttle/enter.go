package throttle

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxEntering is the number of slots per queue.
const maxEntering = 8

// EnterSlots limits a session's concurrent requests to join queues. A burst of callers could otherwise keep the store too busy
// to renew any session. The limit for one queue is lower, because each request may read that whole queue. The zero value is ready
// to use.
type EnterSlots struct {
	// Releases, if not nil, goes first. Locks could otherwise be acquired faster than they are released.
	Releases *inflight.Window

	all inflight.Window

	mu      sync.Mutex
	byQueue map[driver.Queue]*queueSlots
}

type queueSlots struct {
	taken chan struct{} // a semaphore
	users int           // callers that hold or await a slot; guarded by EnterSlots.mu
}

// An EnterSlot is the permission to send one request.
type EnterSlot struct {
	slots *EnterSlots
	queue driver.Queue
	all   inflight.Slot
}

// Acquire waits for a slot, and reports false if ctx is done or ended is closed first. After true, the caller must release
// the slot.
func (e *EnterSlots) Acquire(ctx context.Context, ended <-chan struct{}, q driver.Queue) (EnterSlot, bool) {
	if !e.acquireQueue(ctx, ended, q) {
		return EnterSlot{}, false
	}
	all, err := e.all.Acquire(ctx, ended)
	if err != nil {
		<-e.leave(q).taken
		return EnterSlot{}, false
	}
	slot := EnterSlot{e, q, all}
	if e.Releases != nil && !e.Releases.AwaitDrained(ctx, ended) {
		slot.Release()
		return EnterSlot{}, false
	}
	return slot, true
}

// Release frees the slot. It reports no failure, because a request to join a queue lasts through an outage.
func (s EnterSlot) Release() {
	s.all.Release(nil)
	<-s.slots.leave(s.queue).taken
}

func (e *EnterSlots) acquireQueue(ctx context.Context, ended <-chan struct{}, q driver.Queue) bool {
	e.mu.Lock()
	slots := e.byQueue[q]
	if slots == nil {
		if e.byQueue == nil {
			e.byQueue = map[driver.Queue]*queueSlots{}
		}
		slots = &queueSlots{taken: make(chan struct{}, maxEntering)}
		e.byQueue[q] = slots
	}
	slots.users++
	e.mu.Unlock()
	select {
	case slots.taken <- struct{}{}:
		return true
	default:
	}
	select {
	case slots.taken <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-ended:
	}
	e.leave(q)
	return false
}

// leave removes a user of the queue's slots, and returns them.
func (e *EnterSlots) leave(q driver.Queue) *queueSlots {
	e.mu.Lock()
	defer e.mu.Unlock()
	slots := e.byQueue[q]
	slots.users--
	if slots.users == 0 {
		delete(e.byQueue, q)
	}
	return slots
}
