package runner

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// CheckOutput returns the error that a write would return if one of the files is a pipe or socket whose reader has
// exited, and otherwise nil. It does not write or block. cmdutil.IsBrokenPipe matches the error.
func CheckOutput(files ...*os.File) error {
	for _, f := range files {
		if readerExited(f) {
			return &os.PathError{Op: "write", Path: f.Name(), Err: syscall.EPIPE}
		}
	}
	return nil
}

// readerExited reports whether f is a pipe or socket without a reader. It reports false if that cannot be determined.
func readerExited(f *os.File) (exited bool) {
	if info, err := f.Stat(); err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return false
	}
	conn, err := f.SyscallConn() // unlike Fd, this leaves the blocking mode unchanged
	if err != nil {
		return false
	}
	_ = conn.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		_, err := unix.Poll(fds, 0)
		exited = err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return exited
}
