package sim

import (
	"sync"
	"time"
)

// A wallClock is a server's clock, which a fault can step. It is safe for concurrent use.
type wallClock struct {
	mu    sync.Mutex
	steps []clockStep
}

type clockStep struct {
	at time.Time
	by time.Duration
}

func (c *wallClock) step(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, clockStep{time.Now(), by})
}

// at returns what the clock showed at the true time t.
func (c *wallClock) at(t time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	shown := t
	for _, s := range c.steps {
		if !s.at.After(t) {
			shown = shown.Add(s.by)
		}
	}
	return shown
}

func (c *wallClock) now() time.Time { return c.at(time.Now()) }
