//go:build unix && !linux

package supervise

import "syscall"

// attributes start the command in a group of its own. Without a watcher nothing here ends it
// when this process is killed.
func attributes(bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// adoptOrphans does nothing: there is no way to inherit orphans.
func adoptOrphans() (undo func()) { return func() {} }

// heedsSetUID reports whether a set-uid program gets the rights of its owner.
func heedsSetUID(string) bool { return true }

// toReap says which children to wait for: without orphans, all are known.
func toReap(known []int) []int { return known }
