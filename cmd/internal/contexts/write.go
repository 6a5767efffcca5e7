package contexts

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// lockTimeout limits the wait for another process's edit.
const lockTimeout = time.Minute

// rewrite replaces a file's content with the result of change. Readers see either the old or the new content.
func rewrite(ctx context.Context, path string, public bool, change func(old []byte) ([]byte, error)) error {
	target := followLinks(path)
	if info, err := os.Stat(target); err == nil && !info.Mode().IsRegular() {
		return cmdutil.UsageErrorf("cannot write %s: it is not a regular file", path)
	}
	apply := func() ([]byte, error) {
		old, err := readText(target)
		if err != nil {
			return nil, err
		}
		return change(old)
	}
	if _, err := apply(); err != nil { // a change that fails must not even create the directory
		return err
	}
	dirMode, mode := fs.FileMode(0o700), fs.FileMode(0o600)
	if public {
		dirMode, mode = 0o755, 0o644
	}
	dir, err := lockDir(ctx, filepath.Dir(target), dirMode)
	if err != nil {
		return fileError(path, err)
	}
	defer func() { _ = dir.Close() }() // releases the lock
	data, err := apply()
	if err != nil {
		return err
	}
	if err := replace(target, data, mode); err != nil {
		return fileError(path, err)
	}
	_ = dir.Sync() // some file systems cannot sync a directory
	return nil
}

// followLinks returns the file that path refers to, which need not exist. Renaming onto path would replace the link.
func followLinks(path string) string {
	const maxLinks = 40
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil && !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}
		path = target
	}
	return path
}

// lockDir creates and locks a directory. A lock on the file would not survive its replacement.
func lockDir(ctx context.Context, path string, mode fs.FileMode) (*os.File, error) {
	if err := os.MkdirAll(path, mode); err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, lockTimeout, errors.New("another process has locked its directory"))
	defer cancel()
	// Any other error means that the file system has no such locks, as on NFS. The write is still atomic.
	for errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		if retry.Sleep(ctx, 10*time.Millisecond) != nil {
			return nil, errors.Join(context.Cause(ctx), dir.Close())
		}
	}
	return dir, nil
}

// replace writes a temporary file and renames it to path. An existing file keeps its mode and, if possible, its owner.
func replace(path string, data []byte, mode fs.FileMode) (err error) {
	old, statErr := os.Stat(path)
	if statErr == nil {
		const writable = 2                                     // W_OK
		if err := syscall.Access(path, writable); err != nil { // renaming ignores the file's permissions
			return err
		}
		mode = old.Mode().Perm()
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name()) // the first error matters more
		}
	}()
	if statErr == nil {
		if owner, ok := old.Sys().(*syscall.Stat_t); ok {
			_ = f.Chown(int(owner.Uid), int(owner.Gid)) // only root may change the owner
		}
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
