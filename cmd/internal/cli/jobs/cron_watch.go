package jobs

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/internal/input/crontab"
)

// watchInterval is how often the crontab is read. Polling also notices a replaced symbolic link, as in a Kubernetes volume.
const watchInterval = 2 * time.Second

// A crontabRead is the result of reading the crontab once.
type crontabRead struct {
	text   string
	access fileAccess
	err    error
}

func readCrontab(path string) crontabRead {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // opening a FIFO would block
	if err != nil {
		return crontabRead{err: err}
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return crontabRead{err: err}
	}
	if !info.Mode().IsRegular() { // a pipe has no stable name, and would be empty on a reload
		return crontabRead{err: fmt.Errorf("%s is not a regular file; specify one crontab file", path)}
	}
	data, err := io.ReadAll(io.LimitReader(f, crontab.MaxSize+1))
	return crontabRead{string(data), readAccess(path, info), err}
}

func (r crontabRead) equal(other crontabRead) bool {
	return r.text == other.text && r.access == other.access && (r.err == nil) == (other.err == nil)
}

// A crontabWatch decides when to reload the crontab without a signal.
type crontabWatch struct {
	loaded   crontabRead // what was last loaded or rejected
	previous crontabRead // what the last poll found
}

// changed reports whether to load what a poll has found. It waits for two equal reads, because the file may be half written.
func (w *crontabWatch) changed(r crontabRead) bool {
	stable := r.equal(w.previous)
	w.previous = r
	return stable && !r.equal(w.loaded)
}
