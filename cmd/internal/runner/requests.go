package runner

import (
	"os"
	"sync"
	"syscall"

	"github.com/lockctl/lockctl/recipes"
)

// A Requestable is a hold or a leadership that can receive release requests from "lockctl ask".
type Requestable interface {
	Name() string
	Asked() <-chan recipes.Request
}

// WatchRequests calls report for each release request, until stop is called. Use the returned Runner in the meantime.
// If honor is set, it receives a request as SIGTERM. stop reports whether a signal arrived that was not consumed.
func (r *Runner) WatchRequests(held []Requestable, honor bool, report func(Requestable, recipes.Request) error) (relayed *Runner, stop func() bool) {
	signals, done := make(chan os.Signal, cap(r.Signals)+len(held)), make(chan struct{})
	relay := func(sig os.Signal) {
		select {
		case signals <- sig:
		case <-done:
		}
	}
	var relays sync.WaitGroup
	relays.Go(func() {
		for {
			select {
			case sig := <-r.Signals:
				relay(sig)
			case <-done:
				return
			}
		}
	})
	for _, h := range held {
		relays.Go(func() {
			requests := h.Asked()
			for {
				select {
				case r := <-requests:
					if honor {
						relay(syscall.SIGTERM)
						requests = nil // one SIGTERM is enough
					}
					_ = report(h, r) // last, because it may block; a write error recurs with the next event
				case <-done:
					return
				}
			}
		})
	}
	return r.WithSignals(signals), func() bool {
		close(done)
		relays.Wait()
		return len(signals) > 0
	}
}
