package memory

import (
	"context"
	"errors"
	"sync"
)

// errCut is returned for a request whose reply was lost.
var errCut = errors.New("connection to the memory server was cut")

// errStalled is reported by watches while the link is stalled.
var errStalled = errors.New("connection to the memory server is stalled")

// A Link is a simulated connection between a client and a [Server], which tests use to inject faults. The
// zero value is a healthy link. A Link is safe for concurrent use.
type Link struct {
	mu              sync.Mutex
	changed         chan struct{} // closed on the next change; created on demand
	requestsStalled bool
	repliesStalled  bool
	loseNextReply   bool
	cuts            int
}

// StallRequests blocks requests to the server until Resume is called.
func (l *Link) StallRequests() { l.set(func() { l.requestsStalled = true }) }

// StallReplies blocks replies and notifications to the client until Resume is called.
func (l *Link) StallReplies() { l.set(func() { l.repliesStalled = true }) }

// StallBoth blocks traffic in both directions until Resume is called.
func (l *Link) StallBoth() { l.set(func() { l.requestsStalled, l.repliesStalled = true, true }) }

// Resume ends all stalls and delivers the blocked traffic.
func (l *Link) Resume() { l.set(func() { l.requestsStalled, l.repliesStalled = false, false }) }

// LoseReply lets the next request take effect but drops its reply.
func (l *Link) LoseReply() { l.set(func() { l.loseNextReply = true }) }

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

// state reports which directions are stalled, and returns a channel that is closed on the next change.
func (l *Link) state() (requests, replies bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.requestsStalled, l.repliesStalled, l.nextChange()
}

// nextChange returns a channel that is closed on the next change. The caller must hold l.mu.
func (l *Link) nextChange() <-chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// wait blocks while *stalled is true. It returns errCut if the link is cut during the wait.
func (l *Link) wait(ctx context.Context, stalled *bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for cuts := l.cuts; *stalled; {
		changed := l.nextChange()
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

// call runs a request, subject to the link's faults.
func (l *Link) call(ctx context.Context, request func()) error {
	if err := l.wait(ctx, &l.requestsStalled); err != nil {
		return err
	}
	request()
	if err := l.wait(ctx, &l.repliesStalled); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loseNextReply {
		l.loseNextReply = false
		return errCut
	}
	return nil
}
