//go:build unix && !linux

package supervise

import "syscall"

// sysProcAttr returns attributes that start the command in a new process group. There is no parent-death signal, so
// only the watcher can kill the command when this process dies.
func sysProcAttr(bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// adoptOrphans does nothing: there is no way to inherit orphans.
func adoptOrphans() (undo func()) { return func() {} }

// honorsSetuid reports whether the setuid bit of an executable would take effect.
func honorsSetuid(string) bool { return true }

// MayKillOthers reports whether this process may signal the processes of other users.
func MayKillOthers() bool { return syscall.Geteuid() == 0 }

// reapTargets returns the wait4 pid arguments for all children. Without orphans, there are no unknown ones.
func reapTargets(known []int) []int { return known }
