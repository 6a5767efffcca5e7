package serve

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

func logFile(dir string) string { return filepath.Join(dir, "etcd.log") }

func serverDir(dir string) string { return filepath.Join(dir, "etcd") }

// historyFile is not named history.db, because --fresh must not delete a database that the user keeps in --data-dir.
func historyFile(dir string) string { return filepath.Join(dir, "lockctl-dev-history.db") }

// historyURL returns the URL of the history database. The size limit is lower than the default, as suits a cache directory.
func historyURL(dir string) string {
	return "sqlite:" + url.PathEscape(historyFile(dir)) + "?size=256MiB"
}

// markerFile identifies a data directory of "lockctl dev", which locks the file while it runs.
const markerFile = "lockctl-dev.lock"

// checkDataDir rejects a directory that contains another program's etcd data.
func checkDataDir(dir string) error {
	_, markerErr := os.Stat(filepath.Join(dir, markerFile))
	if _, err := os.Stat(serverDir(dir)); err == nil && markerErr != nil {
		return cmdutil.UsageErrorf("%s was not created by \"lockctl dev\"; choose another directory with --data-dir", serverDir(dir))
	}
	return nil
}

// claimDataDir creates and locks the data directory. With --fresh, it also deletes the old data.
func claimDataDir(o DevOptions) (dir string, release func(), err error) {
	dir = o.DataDir
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return "", nil, cmdutil.UsageErrorf("cannot find the user cache directory (%w); specify a data directory with --data-dir", err)
		}
		dir = filepath.Join(cache, "lockctl", "dev")
	} else if err := checkDataDir(dir); err != nil {
		return "", nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", nil, fmt.Errorf("create the data directory: %w", err)
	}
	release, err = lockFile(filepath.Join(dir, markerFile))
	switch {
	case errors.Is(err, errFileLocked):
		return "", nil, fmt.Errorf("another \"lockctl dev\" is using %s; stop it, or set --data-dir, --listen and "+
			"--console-listen to run a second instance", dir)
	case err != nil:
		return "", nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if o.Fresh {
		if err := deleteData(dir); err != nil {
			release()
			return "", nil, fmt.Errorf("delete the data from previous runs: %w", err)
		}
	}
	return dir, release, nil
}

// deleteData deletes the server's data and the history database, including its write-ahead log.
func deleteData(dir string) error {
	db := historyFile(dir)
	for _, path := range []string{serverDir(dir), db + "-wal", db + "-shm", db} {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

var errFileLocked = errors.New("locked by another process")

// lockFile creates and locks a file until release is called or the process exits. It returns errFileLocked instead of
// waiting if another process holds the lock.
func lockFile(name string) (release func(), err error) {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = file.Close() // nothing was written
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, errFileLocked
		}
		return nil, err
	}
	return func() { _ = file.Close() }, nil // closing unlocks
}
