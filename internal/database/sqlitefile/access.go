package sqlitefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lockctl/lockctl/internal/connect/reach"
)

// Modes for access.
const (
	mayRead  = 4
	mayWrite = 2
)

// CheckWritable returns an error that matches driver.ErrDenied if the user cannot write to the database, or cannot create
// it. Call it before opening the file for writing. SQLite would silently open it read-only, and create -wal and -shm
// files that belong to this user and keep the file's owner from writing.
func CheckWritable(file string) error {
	if target, err := filepath.EvalSymlinks(file); err == nil { // the other files are next to the link's target
		file = target
	}
	complete := true
	for _, suffix := range []string{"", "-wal", "-shm"} {
		err := access(file+suffix, mayRead|mayWrite)
		switch {
		case isDenial(err) && suffix == "":
			return denied(err, "cannot write to %s: %v: run as its owner, or grant write permission on the file and its directory", file)
		case isDenial(err):
			return denied(err, "cannot write to %s: %v: give it the same owner and permissions as the database file", file+suffix)
		case err != nil:
			complete = false
		}
	}
	dir := filepath.Dir(file)
	if err := access(dir, mayWrite); !complete && isDenial(err) {
		return denied(err, "cannot create files in %s: %v: SQLite needs write permission on the directory", dir)
	}
	return nil
}

// CheckReadable returns an error that matches driver.ErrDenied if the user cannot read the file.
func CheckReadable(file string) error {
	if err := access(file, mayRead); isDenial(err) {
		return denied(err, "cannot read %s: %v", file)
	}
	return nil
}

// ReadOnly returns the parameters for reading a file that has a write-ahead log. A user who cannot write to the file must
// not create its -shm file.
func ReadOnly(file string) string {
	if CheckWritable(file) != nil {
		return "mode=ro&readonly_shm=1"
	}
	return "mode=ro"
}

// Pin keeps other processes from deleting the file's write-ahead log until release is called. A reader that has seen the
// log would otherwise recreate it under its own user, if the last writer exits before the reader has opened it. Pin
// returns ErrBusy while a writer has the file locked.
//
// Release, or closing any connection to the file, drops all of this process's locks on it. Use Pin only for a file that
// the process cannot write to, and for one read at a time.
func Pin(file string) (release func(), err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	if err := lockShared(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { _ = f.Close() }, nil // nothing was written
}

// ErrBusy means that another process has locked the file exclusively.
var ErrBusy = errors.New("the file is locked by a writer")

func isDenial(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}

// denied returns a denial. The format takes the path and then err.
func denied(err error, format, path string) error {
	return reach.Denied(err, fmt.Sprintf(format, path, err))
}
