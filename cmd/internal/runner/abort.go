package runner

import (
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// AbortOn returns a Runner whose command is terminated once abort is closed: it receives SIGTERM, and SIGKILL 5 seconds later. The
// lease stays in effect, so that a loss in the meantime is handled as usual. onShutdown is called when lockctl itself receives
// SIGINT or SIGTERM. Call stop after the command has exited.
func (r *Runner) AbortOn(abort <-chan struct{}, onShutdown func()) (relayed *Runner, stop func()) {
	signals, done := make(chan os.Signal, cap(r.Signals)), make(chan struct{})
	send := func(sig os.Signal) {
		select {
		case signals <- sig:
		case <-done:
		}
	}
	var relay sync.WaitGroup
	relay.Go(func() {
		for kill := (<-chan time.Time)(nil); ; {
			select {
			case sig := <-r.Signals:
				if sig == syscall.SIGINT || sig == syscall.SIGTERM {
					onShutdown()
				}
				send(sig)
			case <-abort:
				abort, kill = nil, time.After(killAfter)
				send(supervise.Abort)
				send(syscall.SIGCONT) // a stopped process cannot handle SIGTERM
			case <-kill:
				kill = time.After(time.Second) // in case a new process has escaped the signal
				send(syscall.SIGKILL)
			case <-done:
				return
			}
		}
	})
	return r.WithSignals(signals), func() {
		close(done)
		relay.Wait()
	}
}
