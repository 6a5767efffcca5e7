//go:build unix

package supervise

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// userChangers are programs that run a command as another user. Other setuid programs, such as ping, keep the caller's
// real user ID, so the caller can still signal them.
var userChangers = []string{"doas", "dzdo", "ksu", "pkexec", "su", "sudo", "sudo-rs"}

// ChangesUser reports whether an executable, such as sudo, is known to switch to a user whose processes this one cannot
// signal. Other such programs are detected only once they run; see Command.OnUnkillable.
func ChangesUser(path string, args []string) bool {
	name := filepath.Base(path)
	if MayKillOthers() {
		return false
	}
	if os.Geteuid() == 0 { // without CAP_KILL
		setsUser := slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--reuid") })
		return slices.Contains(userChangers, name) || slices.Contains(rootDroppers, name) || name == "setpriv" && setsUser
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode()&os.ModeSetuid == 0 || !slices.Contains(userChangers, name) {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) != os.Getuid() && honorsSetuid(path)
}

// rootDroppers are programs with which root switches to another user.
var rootDroppers = []string{"gosu", "runuser", "s6-setuidgid", "setuidgid", "su-exec"}

// markUnkillable sets the unkillable and relay flags of processes, which must be ordered parents first.
func (t *processTree) markUnkillable(processes []process) {
	hasUnkillable := map[int]bool{} // PIDs with an unkillable descendant
	for i := range slices.Backward(processes) {
		p := &processes[i]
		p.unkillable = errors.Is(syscall.Kill(p.pid, 0), syscall.EPERM)
		if !p.unkillable && hasUnkillable[p.pid] && slices.Contains(userChangers, p.name) {
			t.relays[p.pid] = p.start // it remains a relay between its descendant's exit and its own
		}
		start, relay := t.relays[p.pid]
		p.relay = relay && start == p.start
		hasUnkillable[p.parent] = hasUnkillable[p.parent] || p.unkillable || hasUnkillable[p.pid]
	}
}

// unkillable returns the members that cannot be killed: those that cannot be signaled, and their relays.
func (t *processTree) unkillable() []process {
	return slices.DeleteFunc(slices.Clone(t.members), func(p process) bool { return !p.unkillable && !p.relay })
}

// kill sends SIGKILL to a process group. It spares relays, which are the only way to signal the processes behind them,
// and which may have terminal settings to restore.
func (t *processTree) kill(group int) error {
	members := slices.DeleteFunc(slices.Clone(t.members), func(p process) bool { return p.group != group })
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

// warnUnkillable calls OnUnkillable the first time that the tree has unkillable members.
func (s *supervisor) warnUnkillable() {
	unkillable := s.tree.unkillable()
	if s.warnedUnkillable || len(unkillable) == 0 {
		return
	}
	s.warnedUnkillable = true
	s.reporter.send(s.cmd.OnUnkillable, describeProcesses(unkillable))
	// Ctrl-C and similar keys cannot be forwarded, but the terminal can signal any process. Hand it to the command,
	// unless another program in a pipeline may need it.
	if s.tty != nil && !s.tty.handedOver && isTerminal(s.cmd.Stdin) && isTerminal(s.cmd.Stdout) && s.tty.inForeground() {
		s.tty.setForeground(s.pgid)
	}
}

func isTerminal(f *os.File) bool {
	if f == nil {
		return false
	}
	_, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil
}

// logSurvivors logs, once, that some processes could not be killed.
func (s *supervisor) logSurvivors() {
	if s.survived {
		return
	}
	s.survived = true
	s.log(s.survivorsMessage())
}

func (s *supervisor) survivorsMessage() string {
	list := describeProcesses(s.tree.unkillable())
	if list == "" {
		list = "the command"
	}
	return "cannot kill " + list + " (owned by another user): " + s.lost.Error()
}
