package interrupt

import (
	"os"
	"syscall"
	"time"
)

// One request to stop often arrives as two signals: timeout(1) signals both the process and its group, wrappers such as
// npm relay a Ctrl-C that the terminal has already delivered, and systemd can follow SIGTERM with SIGHUP. The second
// signal must not count as a request to stop without waiting.
const (
	// RepeatWindow is how long after SIGTERM another SIGTERM or a SIGHUP is part of the same request. It allows for a
	// sender that is descheduled between the two. A repeat of any signal after this time is always delivered.
	RepeatWindow = 500 * time.Millisecond
	// shortRepeatWindow applies to the other termination signals. It is shorter than a double key press.
	shortRepeatWindow = 100 * time.Millisecond
)

// A repeatFilter maps each signal to the time until which it counts as a repeat. Repeats do not extend that time, so a
// stream of signals gets through.
type repeatFilter map[os.Signal]time.Time

// relay forwards new requests until done is closed, and drops them if out is full.
//
// Signals that are pending together are delivered in numeric order, so systemd's SIGHUP can overtake the SIGTERM that
// preceded it. relay therefore holds a SIGHUP back briefly, and drops it if SIGTERM follows.
func (f repeatFilter) relay(in <-chan os.Signal, out chan<- os.Signal, done <-chan struct{}) {
	send := func(sig os.Signal) {
		select {
		case out <- sig:
		default:
		}
	}
	var hangup <-chan time.Time // not nil while a SIGHUP is held back
	for {
		select {
		case sig := <-in:
			if !f.admit(sig, time.Now()) {
				continue
			}
			if hangup != nil && sig != syscall.SIGTERM {
				send(syscall.SIGHUP)
			}
			hangup = nil
			if sig == syscall.SIGHUP {
				hangup = time.After(shortRepeatWindow)
			} else {
				send(sig)
			}
		case <-hangup:
			hangup = nil
			send(syscall.SIGHUP)
		case <-done:
			return
		}
	}
}

// admit reports whether a signal that arrived at the given time is a new request.
func (f repeatFilter) admit(sig os.Signal, now time.Time) bool {
	if now.Before(f[sig]) {
		return false
	}
	switch sig {
	case syscall.SIGTERM:
		f[sig], f[syscall.SIGHUP] = now.Add(RepeatWindow), now.Add(RepeatWindow)
	case syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT:
		f[sig] = now.Add(shortRepeatWindow)
	}
	return true
}

// remaining returns how long a repeat of some signal can still arrive.
func (f repeatFilter) remaining(now time.Time) (longest time.Duration) {
	for _, until := range f {
		longest = max(longest, until.Sub(now))
	}
	return longest
}
