package lifetime

import (
	"sync"
	"time"
)

// idleTime is how long a goroutine of a Pool waits for more work before it ends.
const idleTime = time.Second

// A Pool runs functions in goroutines that it uses again: a new one would first have to grow its stack to what a
// request needs. There is no limit to their number. Go may be called at the same time.
type Pool struct {
	work    chan func()
	running *sync.WaitGroup
	closed  <-chan struct{}
}

// NewPool makes a pool whose goroutines count in running. Idle ones end when closed is.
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
	idle := time.NewTimer(idleTime)
	defer idle.Stop()
	for {
		f()
		idle.Reset(idleTime)
		select {
		case f = <-p.work:
		case <-idle.C:
			return
		case <-p.closed:
			return
		}
	}
}
