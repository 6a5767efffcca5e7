package sqlitefile

import (
	"context"
	"database/sql/driver"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// creating keeps other connectors from opening a new file until its creator has closed it, which would release their POSIX locks.
var creating sync.Mutex

// A privateConnector creates a missing file before SQLite does, which would let every user read it. SQLite copies the mode to the
// write-ahead log.
type privateConnector struct {
	driver.Connector
	file string
}

// Connect implements driver.Connector.
func (c privateConnector) Connect(ctx context.Context) (driver.Conn, error) {
	_ = createPrivate(c.file) // SQLite then fails for the same reason, with an error that callers can classify
	return c.Connector.Connect(ctx)
}

// createPrivate creates a missing file that only its owner can access. A setgid directory is shared on purpose, so its group gets the
// same access to the file, whatever the umask.
func createPrivate(file string) error {
	creating.Lock()
	defer creating.Unlock()
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if dir, statErr := os.Stat(filepath.Dir(file)); statErr == nil && dir.Mode()&fs.ModeSetgid != 0 {
		err = f.Chmod(0o600 | dir.Mode()&0o060)
	}
	return errors.Join(err, f.Close())
}
