package lifetime

import (
	"sync"
	"time"
)

// A Pool reuses goroutines to avoid the cost of growing a new stack for each request. The number of goroutines is
// unbounded. A Pool is safe for concurrent use.
type Pool struct {
	work    chan func()
	running *sync.WaitGroup
	closed  <-chan struct{}
}

// NewPool returns a pool that adds its goroutines to running. Idle goroutines exit once the closed channel is closed.
func NewPool(running *sync.WaitGroup, closed <-chan struct{}) *Pool {
	return &Pool{make(chan func()), running, closed}
}

// Go runs f in an idle goroutine, or in a new one.
func (p *Pool) Go(f func()) {
	select {
	case p.work <- f:
	default:
		p.running.Go(func() { p.serve(f) })
	}
}

func (p *Pool) serve(f func()) {
	idle := time.NewTimer(idleTimeout)
	defer idle.Stop()
	for {
		f()
		idle.Reset(idleTimeout)
		select {
		case f = <-p.work:
		case <-idle.C:
			return
		case <-p.closed:
			return
		}
	}
}
