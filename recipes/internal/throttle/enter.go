package throttle

import (
	"context"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// maxEntering is the number of slots per queue.
const maxEntering = 8

// EnterSlots limits a session's concurrent requests to join one queue. Each of them may read the whole queue, so a burst
// of callers could otherwise keep the store too busy to renew any session. The zero value is ready to use.
type EnterSlots struct {
	mu      sync.Mutex
	byQueue map[driver.Queue]*queueSlots
}

type queueSlots struct {
	taken chan struct{} // a semaphore
	users int           // callers that hold or await a slot; guarded by EnterSlots.mu
}

// Acquire waits for a slot, and reports false if ctx is done or ended is closed first. After true, the caller must call
// Release.
func (e *EnterSlots) Acquire(ctx context.Context, ended <-chan struct{}, q driver.Queue) bool {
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

// Release frees a slot that Acquire has taken.
func (e *EnterSlots) Release(q driver.Queue) { <-e.leave(q).taken }

// leave removes a user of the queue's slots, and returns them.
func (e *EnterSlots) leave(q driver.Queue) *queueSlots {
	e.mu.Lock()
	defer e.mu.Unlock()
	slots := e.byQueue[q]
	if slots.users--; slots.users == 0 {
		delete(e.byQueue, q)
	}
	return slots
}
