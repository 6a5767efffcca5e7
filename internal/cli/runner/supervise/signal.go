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

	"github.com/lockctl/lockctl/internal/cli/interrupt"
)

// listen delivers signals to a channel, but leaves SIGHUP and SIGINT alone if they were
// ignored when the process started, as nohup and shells do for commands in the background.
// Of others the Go runtime does not tell whether they were.
func listen(size int, signals ...os.Signal) chan os.Signal {
	c := make(chan os.Signal, size)
	for _, s := range signals {
		if s == syscall.SIGCHLD || !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
	return c
}

// An delivery is what became of a signal.
type delivery struct {
	reached bool // a process got it
	refused bool // a whole group may not be signalled, because it runs as another user
}

// nobody reports whether the signal reached nobody because it was refused.
func (o delivery) nobody() bool { return o.refused && !o.reached }

// send signals each process group of the work once. It can fail only because a group is gone,
// which the loop finds out by itself, or because it runs as another user.
func (r *supervisor) send(sig syscall.Signal) (all delivery) {
	switch sig {
	case syscall.SIGTSTP:
		r.suspending = true
	case syscall.SIGCONT:
		r.suspending = false
	case syscall.SIGKILL:
		all = r.sendTo(slices.Collect(maps.Keys(r.tree.groups)), sig) // at once: to look may take a while
	}
	r.tree.look()
	known := map[int]bool{}
	for _, p := range r.tree.members {
		known[p.pid] = true
	}
	last := newest()
	late := func(int) bool { return false }
	for sent := []int{}; ; {
		var next []int
		for id, g := range r.tree.groups {
			if !slices.Contains(sent, id) && (final(sig) || !g.forwarded && !late(id)) {
				next = append(next, id)
			}
		}
		if len(next) == 0 {
			return all
		}
		sending := r.sendTo(next, sig)
		all = delivery{all.reached || sending.reached, all.refused || sending.refused}
		sent = append(sent, next...)
		// A process that was overlooked, or got a group of its own since, has missed the signal.
		// One that was started since has not: it may be how the command answers the signal.
		r.tree.look()
		now := newest()
		late = func(id int) bool { return !known[id] && (last == 0 || within(id, last, now)) }
	}
}

// final reports whether a process can neither answer the signal nor, as another lockctl, forward it.
func final(sig syscall.Signal) bool { return sig == syscall.SIGKILL || sig == syscall.SIGSTOP }

// within reports whether a process got its number after first was given, and not after last.
// Numbers begin again when they get too large.
func within(pid, first, last int) bool {
	if first <= last {
		return first < pid && pid <= last
	}
	return first < pid || pid <= last
}

func (r *supervisor) sendTo(groups []int, sig syscall.Signal) (all delivery) {
	for _, id := range r.tree.parentsFirst(groups) {
		var err error
		if sig == syscall.SIGKILL {
			err = r.tree.kill(id)
		} else {
			err = syscall.Kill(-id, sig)
		}
		all.reached = all.reached || err == nil
		all.refused = all.refused || errors.Is(err, syscall.EPERM)
	}
	return all
}

// forward has the command get a signal, and reports whether it may.
func (r *supervisor) forward(sig os.Signal) bool {
	s, ok := sig.(syscall.Signal)
	var sent delivery
	switch {
	case !ok:
		return false
	case s == syscall.SIGCONT && !r.suspending: // what else is stopped is so by the command's will
		sent = r.sendTo([]int{r.pgid}, s)
	default:
		sent = r.send(s)
	}
	switch {
	case s == syscall.SIGWINCH:
	case !sent.nobody():
		r.reporter.send(r.cmd.Trace, fmt.Sprintf("forwarding %s to the command", interrupt.SignalName(s)))
	case !slices.Contains(r.denied, s):
		r.denied = append(r.denied, s)
		r.note(fmt.Sprintf("not permitted to send %s to the command, which runs as another user", interrupt.SignalName(s)))
	}
	return !sent.nobody()
}
