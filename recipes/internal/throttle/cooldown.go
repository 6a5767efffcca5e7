package throttle

import (
	"sync"
	"time"
)

// A Cooldown limits how often an action is repeated. The zero value is ready, and is safe for concurrent use.
type Cooldown struct {
	mu    sync.Mutex
	until time.Time
}

// Allow reports whether the action may happen now. If so, it disallows the action for the given interval.
func (c *Cooldown) Allow(interval time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Before(c.until) {
		return false
	}
	c.until = now.Add(interval)
	return true
}
