//go:build unix

package supervise

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// userChangers are programs that run another one as another user, and stay that user themselves.
// Other set-uid programs, such as ping, remain their caller's: he may signal them.
var userChangers = []string{"doas", "dzdo", "ksu", "pkexec", "su", "sudo", "sudo-rs"}

// ChangesUser reports whether an executable, such as sudo, is known to run as a user whose processes this one cannot
// signal. Other such programs are detected only once they run; see Command.OnUnkillable.
func ChangesUser(path string) bool {
	info, err := os.Stat(path)
	if err != nil || info.Mode()&os.ModeSetuid == 0 || !slices.Contains(userChangers, filepath.Base(path)) {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && os.Geteuid() != 0 && int(stat.Uid) != os.Getuid() && heedsSetUID(path)
}

// markUnkillable finds out which processes this one may not signal, and which can hand signals on to
// those. Parents come first.
func (w *processTree) markUnkillable(processes []process) {
	above := map[int]bool{} // an immune process
	for i := range slices.Backward(processes) {
		p := &processes[i]
		p.unkillable = errors.Is(syscall.Kill(p.pid, 0), syscall.EPERM)
		if !p.unkillable && above[p.pid] && slices.Contains(userChangers, p.name) {
			w.relays[p.pid] = p.start // also when the other ends, and it is about to
		}
		start, relay := w.relays[p.pid]
		p.relay = relay && start == p.start
		above[p.parent] = above[p.parent] || p.unkillable || above[p.pid]
	}
}

// unkillable are the members that can't be ended: those that may not be signalled, and those that can
// only ask them to end.
func (w *processTree) unkillable() []process {
	return slices.DeleteFunc(slices.Clone(w.members), func(p process) bool { return !p.unkillable && !p.relay })
}

// kill is SIGKILL for a process group. Relays are spared: without them nobody could ask the
// processes behind them to end, and a terminal may stay as they have set it.
func (w *processTree) kill(group int) error {
	members := slices.DeleteFunc(slices.Clone(w.members), func(p process) bool { return p.group != group })
	if !slices.ContainsFunc(members, func(p process) bool { return p.relay }) {
		return syscall.Kill(-group, syscall.SIGKILL)
	}
	err := error(syscall.EPERM)
	for _, p := range members {
		if !p.relay && syscall.Kill(p.pid, syscall.SIGKILL) == nil {
			err = nil
		}
	}
	return err
}

// warnUnkillable tells once that this process can't end some of the work.
func (r *supervisor) warnUnkillable() {
	immune := r.tree.unkillable()
	if r.warnedUnkillable || len(immune) == 0 {
		return
	}
	r.warnedUnkillable = true
	r.reporter.send(r.cmd.OnUnkillable, names(immune))
	// Keys such as Ctrl-C may not be forwarded. The terminal itself may signal everybody, but
	// what shares a pipeline with this process may need it.
	if r.tty != nil && !r.tty.given && isTerminal(r.cmd.Stdin) && isTerminal(r.cmd.Stdout) && r.tty.foreground() {
		r.tty.give(r.pgid)
	}
}

func isTerminal(f *os.File) bool {
	if f == nil {
		return false
	}
	_, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil
}

// noteSurvivors tells once that some of the work can't be ended.
func (r *supervisor) noteSurvivors() {
	if r.survived {
		return
	}
	r.survived = true
	who := names(r.tree.unkillable())
	if who == "" {
		who = "the command"
	}
	r.note("cannot kill " + who + " (owned by another user): " + r.lost.Error())
}
