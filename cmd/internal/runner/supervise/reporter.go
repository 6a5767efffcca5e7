//go:build unix

package supervise

import "time"

const (
	maxPendingReports = 16          // further reports are dropped
	flushTimeout      = time.Second // limits the wait for pending reports after the command has exited
)

// A reporter calls the logging callbacks in a separate goroutine, because they may block: the command shares standard
// error, and may have filled a pipe that is not being read.
type reporter struct {
	reports chan report
	done    chan struct{} // closed when all reports have been delivered
}

type report struct {
	callback func(message string)
	message  string
}

func newReporter() *reporter {
	r := &reporter{make(chan report, maxPendingReports), make(chan struct{})}
	go func() {
		defer close(r.done)
		for n := range r.reports {
			n.callback(n.message)
		}
	}()
	return r
}

// send queues a call of callback, which may be nil. It never blocks.
func (r *reporter) send(callback func(message string), message string) {
	if callback == nil {
		return
	}
	select {
	case r.reports <- report{callback, message}:
	default:
	}
}

// close waits up to flushTimeout for pending reports. After a timeout, the goroutine exits once its callback unblocks.
func (r *reporter) close() {
	close(r.reports)
	timer := time.NewTimer(flushTimeout)
	defer timer.Stop()
	select {
	case <-r.done:
	case <-timer.C:
	}
}
