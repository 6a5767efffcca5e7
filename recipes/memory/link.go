package memory

import (
	"context"
	"errors"
	"sync"
)

// errCut is what a request reports whose reply will not come.
var errCut = errors.New("connection to the memory server was cut")

// errStalled is what a watch reports while the link is stalled.
var errStalled = errors.New("connection to the memory server is stalled")

// A Link is a simulated connection between a client and a [Server], which tests use to inject faults. The
// zero value is a healthy link. A Link is safe for concurrent use.
type Link struct {
	mu       sync.Mutex
	changed  chan struct{} // closed at each change, then replaced
	requests bool          // stalled
	replies  bool          // stalled
	lose     bool          // the next reply
	cuts     int
}

// StallRequests blocks requests to the server until Resume is called.
func (l *Link) StallRequests() { l.set(func() { l.requests = true }) }

// StallReplies blocks replies and notifications to the client until Resume is called.
func (l *Link) StallReplies() { l.set(func() { l.replies = true }) }

// StallBoth blocks traffic in both directions until Resume is called.
func (l *Link) StallBoth() { l.set(func() { l.requests, l.replies = true, true }) }

// Resume ends all stalls and delivers the blocked traffic.
func (l *Link) Resume() { l.set(func() { l.requests, l.replies = false, false }) }

// LoseReply lets the next request take effect but drops its reply.
func (l *Link) LoseReply() { l.set(func() { l.lose = true }) }

// Cut fails all pending requests.
func (l *Link) Cut() { l.set(func() { l.cuts++ }) }

func (l *Link) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// state says what is stalled now, and returns a channel that is closed at the next change.
func (l *Link) state() (requests, replies bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requests, l.replies, l.next()
}

// next is called with l.mu held.
func (l *Link) next() <-chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// wait returns when the link is not stalled that way.
func (l *Link) wait(ctx context.Context, stalled *bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for cuts := l.cuts; *stalled; {
		changed := l.next()
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		l.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
		if l.cuts != cuts {
			return errCut
		}
	}
	return ctx.Err()
}

// call carries out a request over the link.
func (l *Link) call(ctx context.Context, request func()) error {
	if err := l.wait(ctx, &l.requests); err != nil {
		return err
	}
	request()
	if err := l.wait(ctx, &l.replies); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lose {
		l.lose = false
		return errCut
	}
	return nil
}
