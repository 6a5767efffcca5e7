//go:build unix

package supervise

import "time"

const (
	maxPendingReports = 16          // what may wait to be told; more is dropped
	flushTimeout      = time.Second // for what is not told yet when the command has ended
)

// A reporter tells in a goroutine of its own, because telling may block: standard error
// is the command's too, which may have filled a pipe that nobody reads.
type reporter struct {
	reports chan report
	done    chan struct{} // closed when all is told
}

type report struct {
	callback func(what string)
	message  string
}

func newReporter() *reporter {
	t := &reporter{make(chan report, maxPendingReports), make(chan struct{})}
	go func() {
		defer close(t.done)
		for n := range t.reports {
			n.callback(n.message)
		}
	}()
	return t
}

// send has something told, and never blocks.
func (t *reporter) send(tell func(what string), what string) {
	if tell == nil {
		return
	}
	select {
	case t.reports <- report{tell, what}:
	default:
	}
}

// close waits until all is told, for a while. The goroutine ends when what it is
// telling does not block any more.
func (t *reporter) close() {
	close(t.reports)
	timer := time.NewTimer(flushTimeout)
	defer timer.Stop()
	select {
	case <-t.done:
	case <-timer.C:
	}
}
