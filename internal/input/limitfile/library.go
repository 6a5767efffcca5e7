package limitfile

import (
	"io/fs"
	"os"
	"strconv"
	"sync"
)

// Check returns the error of [Read] if a file or device that a third-party library is about to read exceeds limit. It
// leaves all other problems to that library. It consumes no input, so it accepts every pipe.
func Check(path string, limit int64) error {
	if isPipe(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	if n, _ := f.ReadAt(make([]byte, 1), limit); n > 0 { // a device has no size
		return tooLarge(path, limit)
	}
	return nil
}

// Guard is like [Check], but also limits a pipe, by reading it and replaying its content. The library must read the
// returned path instead. Unless Guard fails, the caller must call done afterwards.
func Guard(path string, limit int64) (guarded string, done func(), err error) {
	if _, err := os.Stat("/dev/fd"); err != nil || !isPipe(path) {
		return path, func() {}, Check(path, limit)
	}
	data, err := Read(path, limit)
	if err != nil {
		return "", nil, err
	}
	r, w, err := os.Pipe() // unlike a temporary file, it keeps secrets off the disk
	if err != nil {
		return "", nil, err
	}
	var writer sync.WaitGroup
	writer.Go(func() {
		_, _ = w.Write(data) // the library need not read it all
		_ = w.Close()
	})
	return "/dev/fd/" + strconv.Itoa(int(r.Fd())), func() {
		_, _ = r.Close(), w.Close() // unblocks the writer
		writer.Wait()
	}, nil
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}
