//go:build !linux

package child

import "syscall"

// DieWithParent does nothing, because it requires Linux.
func DieWithParent(*syscall.SysProcAttr) {}

func (p *Process) signalChildren(syscall.Signal) {}
