package supervise

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// attributes start the command in a group of its own. Unless it is watched, the kernel kills it
// when this process dies. The watcher does better: it also finds what the command has started,
// as long as the command lives.
func attributes(watched bool) *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Setpgid: true}
	if !watched {
		a.Pdeathsig = syscall.SIGKILL
	}
	return a
}

// adoptOrphans makes processes whose parents have ended children of this
// process, instead of init's, so that their end is seen at once and their
// zombies go away even where init doesn't reap. It returns what undoes it.
func adoptOrphans() (undo func()) {
	set := func(on uintptr) { // an old kernel may refuse: then the group is polled
		_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, on, 0, 0, 0)
	}
	set(1)
	return func() { set(0) }
}

// heedsSetUID reports whether a set-uid program gets the rights of its owner.
func heedsSetUID(path string) bool {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err == nil && fs.Flags&unix.ST_NOSUID != 0 {
		return false
	}
	noNewPrivileges, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0)
	return err != nil || noNewPrivileges == 0
}

// toReap says which children to wait for, as wait4 names them: all but those of this process's own group.
func toReap(known []int) []int {
	own := unix.Getpgrp()
	err := unix.Waitid(unix.P_PGID, own, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	if errors.Is(err, unix.ECHILD) { // there are none to leave out
		return []int{-1}
	}
	_, ended, _ := descendants() // without a table, other orphans have to wait
	for _, pid := range ended {
		if group, err := unix.Getpgid(pid); err == nil && group != own {
			known = append(known, pid)
		}
	}
	return known
}
