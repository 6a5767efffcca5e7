package zk

import (
	"context"
	"sync"
	"time"
)

const (
	// maxWindowReads and maxWindowBytes limit the requests and the expected reply bytes in flight in one readWindow.
	maxWindowReads = 32
	maxWindowBytes = 256 << 10
	// minWindowBytes is the initial and lowest limit. It fits maxWindowReads small replies, whose round trips a smaller
	// window would not shorten.
	minWindowBytes = 16 << 10
	// windowMemory is how long a reply predicts the size and the round trip of the next.
	windowMemory = time.Second
)

// readWindows limits the reads that a session's connection carries at once. The server replies in order, so a renewal
// waits for every reply that was requested before it. Each kind of read has its own window, so that the reads that
// grant a lock don't wait for a bulk read, and small listings don't open the window for large values.
type readWindows struct {
	bulkListings *readWindow // listings of the queues in a prefix scope
	bulkValues   *readWindow // entries of the queues in a prefix scope
	entries      *readWindow // entries of one queue, if several are read
}

// newReadWindows returns the windows of a session with the given effective TTL.
func newReadWindows(ttl time.Duration) readWindows {
	// An activityLog stops confirming renewals whose round trips exceed a quarter of maxLag. The rest of that time is
	// for a window that overshoots, and for other traffic.
	target := maxLag(ttl) / 10
	return readWindows{newReadWindow(0, target), newReadWindow(minWindowBytes, target), newReadWindow(0, target)}
}

// A readWindow admits reads in FIFO order, and fewer at a time if recent replies were large or slow. A nil *readWindow
// admits all reads.
type readWindow struct {
	assumed int           // the expected size of a reply if there was none recently
	target  time.Duration // a longer round trip shrinks the window
	front   chan struct{} // held by the first waiter
	freed   chan struct{} // wakes the first waiter

	mu        sync.Mutex
	inFlight  int
	limit     int // the expected reply bytes that may be in flight
	expected  int // the expected size of a reply
	lastReply time.Time
}

func newReadWindow(assumed int, target time.Duration) *readWindow {
	return &readWindow{assumed: assumed, target: target, front: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
}

// acquire waits until a read may be sent. If it returns nil, the caller must call release.
func (w *readWindow) acquire(ctx context.Context) error {
	if w == nil {
		return nil
	}
	select {
	case w.front <- struct{}{}:
		defer func() { <-w.front }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for !w.tryAcquire() {
		select {
		case <-w.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (w *readWindow) tryAcquire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inFlight == 0 && time.Since(w.lastReply) > windowMemory {
		w.expected, w.limit = w.assumed, minWindowBytes
	}
	if w.inFlight > 0 && (w.inFlight >= maxWindowReads || (w.inFlight+1)*w.expected > w.limit) {
		return false
	}
	w.inFlight++
	return true
}

// release ends a read that took roundTrip, and whose reply had the given size in bytes.
func (w *readWindow) release(size int, roundTrip time.Duration) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case roundTrip > w.target:
		w.limit = max(w.limit-size/2, minWindowBytes)
	case 2*w.inFlight*w.expected > w.limit: // a mostly empty window says nothing about the link's capacity
		w.limit = min(w.limit+size/2, maxWindowBytes)
	}
	w.inFlight--
	w.expected, w.lastReply = max(size, w.expected*3/4), time.Now()
	notify(w.freed)
}
