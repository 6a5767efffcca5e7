package sim

import (
	"sync"
	"time"
)

// A wallClock is the clock of a server or a client, which a fault can step. It is safe for concurrent use.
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

// spread returns the difference between the clock's greatest and smallest offsets so far.
func (c *wallClock) spread() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	var offset, least, most time.Duration
	for _, s := range c.steps {
		offset += s.by
		least, most = min(least, offset), max(most, offset)
	}
	return most - least
}
