package sqlite

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// SQLite has no queue for its write lock. A blocked writer sleeps for up to 100 ms between attempts, so a process that
// writes back to back can starve the others until their locks expire. Such a process therefore pauses at the end of each
// second. All processes share the machine's clock, so their pauses coincide.
const (
	writePause = 150 * time.Millisecond
	// busyThreshold is how much of a second a client must have spent writing, or waiting for the lock, to pause.
	busyThreshold = 600 * time.Millisecond
)

// A writeQueue runs a client's writes one at a time, in FIFO order.
type writeQueue struct {
	turn chan struct{} // a FIFO mutex

	mu     sync.Mutex
	second int64         // in Unix time
	busy   time.Duration // during that second
}

func newWriteQueue() *writeQueue { return &writeQueue{turn: make(chan struct{}, 1)} }

// do calls write after the earlier writes. An urgent write does not pause by itself. write reports whether other processes can use the
// database.
func (q *writeQueue) do(ctx context.Context, urgent bool, write func() (shared bool)) error {
	if err := acquireSlot(ctx, q.turn); err != nil {
		return err
	}
	defer func() { <-q.turn }()
	if pause := q.pause(time.Now()); pause > 0 && !urgent { // not earlier, or the writes in the queue would fill the pause
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	if start := time.Now(); write() {
		q.record(start, time.Now())
	}
	return nil
}

// pause returns how long a write must wait.
func (q *writeQueue) pause(now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := time.Second - time.Duration(now.Nanosecond())
	if left > writePause || q.second != now.Unix() || q.busy < busyThreshold {
		return 0
	}
	return left
}

func (q *writeQueue) record(start, end time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.second != end.Unix() {
		q.second, q.busy = end.Unix(), 0
	}
	q.busy += min(end.Sub(start), time.Duration(end.Nanosecond()))
}
