package txstore

import (
	"sync"
	"time"
)

// Hints are expensive on PostgreSQL, where each one wakes every listening connection. A client therefore limits its hints
// per topic. No change goes unnoticed, because a watch keeps polling for a while after each hint or change.
const (
	hintInterval = 50 * time.Millisecond // the sustained rate
	hintBurst    = 10
	maxThrottled = 4096 // topics; forgetting them only causes more hints
)

// A throttle limits the hints per topic. The zero value is ready to use.
type throttle struct {
	mu        sync.Mutex
	repaidAts map[string]time.Time // by topic: when the whole burst is available again
}

// exceeded reports whether the next write should be quiet.
func (t *throttle) exceeded(topic string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.repaidAts[topic]) > (hintBurst-1)*hintInterval
}

// count records that a hint was sent.
func (t *throttle) count(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.repaidAts == nil || len(t.repaidAts) >= maxThrottled {
		t.repaidAts = map[string]time.Time{}
	}
	debt := min(max(0, time.Until(t.repaidAts[topic])), (hintBurst-1)*hintInterval) // some hints are sent regardless
	t.repaidAts[topic] = time.Now().Add(debt + hintInterval)
}
