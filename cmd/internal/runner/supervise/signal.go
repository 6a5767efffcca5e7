//go:build unix

package supervise

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
)

// notify relays signals to a new channel. SIGHUP and SIGINT stay ignored if they were ignored at startup, as with nohup
// or a shell's background commands. The Go runtime does not record that for other signals.
func notify(size int, signals ...os.Signal) chan os.Signal {
	c := make(chan os.Signal, size)
	for _, s := range signals {
		if s == syscall.SIGCHLD || !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
	return c
}

// A delivery is the outcome of sending a signal to some process groups.
type delivery struct {
	reached bool // at least one process received the signal
	refused bool // at least one whole group runs as another user and could not be signaled
}

// denied reports whether no process received the signal, for lack of permission.
func (d delivery) denied() bool { return d.refused && !d.reached }

// deliver is like send, but honors Command.SignalCommandOnly. A command that has exited or cannot be signaled passes nothing
// on, so its descendants then receive the signal directly.
func (s *supervisor) deliver(sig syscall.Signal) delivery {
	jobControl := sig == syscall.SIGTSTP || sig == syscall.SIGCONT || sig == syscall.SIGWINCH
	if s.cmd.SignalCommandOnly && !jobControl && !s.exited && syscall.Kill(s.pgid, sig) == nil {
		s.withheld = sig
		return delivery{reached: true}
	}
	return s.send(sig)
}

// send signals each process group in the tree once. That fails only if a group runs as another user or has exited,
// which the main loop detects by itself.
func (s *supervisor) send(sig syscall.Signal) (total delivery) {
	switch sig {
	case syscall.SIGTSTP:
		s.suspending = true
	case syscall.SIGCONT:
		s.suspending = false
	case syscall.SIGKILL:
		total = s.sendTo(slices.Collect(maps.Keys(s.tree.groups)), sig) // don't wait for the scan, which may be slow
	}
	s.tree.refresh()
	known := map[int]bool{}
	for _, p := range s.tree.members {
		known[p.pid] = true
	}
	last := lastPID()
	isNew := func(int) bool { return false }
	for sent := []int{}; ; {
		var next []int
		for id, g := range s.tree.groups {
			if !slices.Contains(sent, id) && (uncatchable(sig) || !g.forwarded && !isNew(id)) {
				next = append(next, id)
			}
		}
		if len(next) == 0 {
			return total
		}
		d := s.sendTo(next, sig)
		total = delivery{total.reached || d.reached, total.refused || d.refused}
		sent = append(sent, next...)
		// Repeat for processes that the scan overlooked or that have since moved to a new group, because they missed
		// the signal. Skip processes that have started since, because they may be part of the command's signal
		// handling.
		s.tree.refresh()
		now := lastPID()
		isNew = func(id int) bool { return !known[id] && (last == 0 || allocatedBetween(id, last, now)) }
	}
}

// uncatchable reports whether sig can be neither handled by a process nor forwarded by a nested lockctl.
func uncatchable(sig syscall.Signal) bool { return sig == syscall.SIGKILL || sig == syscall.SIGSTOP }

// allocatedBetween reports whether pid is in the range (first, last], allowing for PID wraparound.
func allocatedBetween(pid, first, last int) bool {
	if first <= last {
		return first < pid && pid <= last
	}
	return first < pid || pid <= last
}

func (s *supervisor) sendTo(groups []int, sig syscall.Signal) (total delivery) {
	for _, id := range s.tree.parentsFirst(groups) {
		var err error
		if sig == syscall.SIGKILL {
			err = s.tree.kill(id)
		} else {
			err = syscall.Kill(-id, sig)
		}
		total.reached = total.reached || err == nil
		total.refused = total.refused || errors.Is(err, syscall.EPERM)
	}
	return total
}

// handleSignal handles a value from Command.Signals.
func (s *supervisor) handleSignal(sig os.Signal) {
	if sig == Abort {
		sig, s.aborted, s.tree.all = syscall.SIGTERM, true, true
	}
	terminates := sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2
	if terminates {
		s.tree.noteAttached()
	}
	if s.forward(sig) && terminates {
		s.signal = sig
	}
}

// terminateAbandoned acts once a signal has made the command fail. A program such as su signals only its own child in the other
// session, and the rest of that session would continue without the lock. Those processes therefore become part of the command.
func (s *supervisor) terminateAbandoned() {
	if !s.exited || s.tree.attached == nil {
		return
	}
	sessions := s.tree.attached
	s.tree.attached = nil
	if s.tree.all || s.status.Exited() && s.status.ExitStatus() == 0 {
		return
	}
	s.tree.adopted = sessions
	s.tree.refresh()
	groups := map[int]bool{}
	for _, p := range s.tree.members {
		if sessions[p.session] && !p.forwarded {
			groups[p.group] = true
		}
	}
	s.sendTo(slices.Collect(maps.Keys(groups)), syscall.SIGTERM)
}

// forward sends sig to the command, and reports whether that was permitted.
func (s *supervisor) forward(sig os.Signal) bool {
	num, ok := sig.(syscall.Signal)
	var sent delivery
	switch {
	case !ok:
		return false
	case num == syscall.SIGCONT && !s.suspending: // the command stopped any other groups deliberately
		sent = s.sendTo([]int{s.pgid}, num)
	default:
		sent = s.deliver(num)
	}
	switch {
	case num == syscall.SIGWINCH:
	case !sent.denied():
		s.reporter.send(s.cmd.Trace, fmt.Sprintf("forwarding %s to the command", interrupt.SignalName(num)))
	case !slices.Contains(s.denied, num):
		s.denied = append(s.denied, num)
		s.log(fmt.Sprintf("not permitted to send %s to the command, which runs as another user", interrupt.SignalName(num)))
	}
	return !sent.denied()
}
