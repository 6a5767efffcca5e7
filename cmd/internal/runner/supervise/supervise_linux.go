package supervise

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// sysProcAttr returns attributes that start the command in a new process group. Without a watcher, they also make the
// kernel kill the command when this process dies. With a watcher, the command must stay alive so that the watcher can
// find its descendants.
func sysProcAttr(watched bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: true}
	if !watched {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}

// adoptOrphans makes this process a subreaper, so that orphans become its children instead of init's. It then detects
// their exits immediately, and reaps them even where init does not.
func adoptOrphans() (undo func()) {
	set := func(on uintptr) { // if an old kernel refuses, the group is polled instead
		_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, on, 0, 0, 0)
	}
	set(1)
	return func() { set(0) }
}

// honorsSetuid reports whether the setuid bit of an executable would take effect.
func honorsSetuid(path string) bool {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err == nil && fs.Flags&unix.ST_NOSUID != 0 {
		return false
	}
	noNewPrivileges, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0)
	return err != nil || noNewPrivileges == 0
}

// MayKillOthers reports whether this process may signal the processes of other users.
func MayKillOthers() bool {
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		return unix.Geteuid() == 0
	}
	return sets[0].Effective&(1<<unix.CAP_KILL) != 0
}

// reapTargets returns wait4 pid arguments that select all children except those in this process's own group.
func reapTargets(known []int) []int {
	own := unix.Getpgrp()
	err := unix.Waitid(unix.P_PGID, own, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	if errors.Is(err, unix.ECHILD) { // no child is in this process's group
		return []int{-1}
	}
	_, ended, _ := descendants() // without /proc, other orphans remain zombies for now
	for _, pid := range ended {
		if group, err := unix.Getpgid(pid); err == nil && group != own {
			known = append(known, pid)
		}
	}
	return known
}
