package k8s

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Attempts has the waiters of one client ask for a lock one at a time, and share what they learn. Each
// release wakes all of them, and the API server has a cluster to run.
type attempts struct {
	mu    sync.Mutex
	lines map[string]*line // by name, while somebody is in them
}

type line struct {
	length int           // guarded by attempts.mu
	turn   chan struct{} // has a value while one asks; guards the rest
	asked  time.Time     // when the last attempt began that was answered
	holder driver.Lease  // after it
}

// share calls acquire, unless an attempt that began after this call has shown that another has the lock.
func (a *attempts) share(ctx context.Context, want driver.Lease, acquire func() (driver.Lease, error)) (driver.Lease, error) {
	called, l := time.Now(), a.count(want.Name, 1)
	defer a.count(want.Name, -1)
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return want, ctx.Err()
	}
	if l.asked.After(called) && l.holder.ID != want.ID {
		return l.holder, driver.ErrTaken
	}
	asked := time.Now()
	holder, err := acquire()
	if err == nil || errors.Is(err, driver.ErrTaken) {
		l.asked, l.holder = asked, holder
	}
	return holder, err
}

// count changes the length of a line.
func (a *attempts) count(name string, by int) *line {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.lines[name]
	if l == nil {
		l = &line{turn: make(chan struct{}, 1)}
		a.lines[name] = l
	}
	if l.length += by; l.length == 0 {
		delete(a.lines, name)
	}
	return l
}
