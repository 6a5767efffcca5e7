//go:build unix

package sqlitefile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// The bytes that SQLite locks for a SHARED lock; see https://www.sqlite.org/fileformat.html#the_lock_byte_page.
const (
	sharedFirst = 1<<30 + 2
	sharedSize  = 510
)

// access checks the process's permissions without opening the file. Closing it again would release the POSIX locks that
// SQLite holds on it in this process.
func access(path string, mode uint32) error {
	if os.Getuid() == os.Geteuid() && os.Getgid() == os.Getegid() && unix.Access(path, mode) == nil {
		return nil // before Linux 5.8, AT_EACCESS is emulated without regard to ACLs
	}
	return unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS)
}

// lockShared acquires the lock that SQLite's readers hold.
func lockShared(f *os.File) error {
	err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: sharedFirst, Len: sharedSize})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return ErrBusy
	}
	return err
}
