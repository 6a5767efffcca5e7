// Package limitfile reads files up to a size limit, so that a mistaken path, such as that of a disk image or /dev/zero,
// fails quickly instead of exhausting memory.
package limitfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// Limits in bytes, far above real use.
const (
	Secret = 1 << 20  // a password, a token or a key
	Config = 16 << 20 // a configuration file or a bundle of certificates
)

// ErrTooLarge is the cause of the error for a file that exceeds its limit.
var ErrTooLarge = errors.New("the file is too large")

// Read is like [os.ReadFile], but returns an [fs.PathError] that wraps [ErrTooLarge] if the file, pipe or device has more
// than limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, tooLarge(path, limit)
	}
	return data, nil
}

func tooLarge(path string, limit int64) error {
	size := fmt.Sprintf("%d bytes", limit)
	if limit%(1<<20) == 0 {
		size = fmt.Sprintf("%d MiB", limit>>20)
	}
	return &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w (the limit is %s)", ErrTooLarge, size)}
}
