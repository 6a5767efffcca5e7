package testserver

import "syscall"

// procAttr runs the server as user, or as the current user if it is nil. The kernel kills the server if the test
// process dies.
func procAttr(user *syscall.Credential) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Credential: user, Pdeathsig: syscall.SIGKILL}
}
