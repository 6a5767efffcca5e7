package wire

import (
	"context"
	"sync"
	"time"
)

// A moveGate lets writes delay a voluntary move to another server. The zero value is open.
type moveGate struct {
	mu      sync.Mutex
	pins    int
	drained chan struct{} // during a move, closed when pins reaches 0
	moved   chan struct{} // during a move, closed at its end; otherwise nil
}

func (g *moveGate) Pin(ctx context.Context) (unpin func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.moved != nil {
		moved := g.moved
		g.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
		}
		g.mu.Lock()
		if ctx.Err() != nil {
			return func() {}
		}
	}
	g.pins++
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.pins--
		if g.pins == 0 && g.drained != nil {
			close(g.drained)
			g.drained = nil
		}
	})
}

// drain holds back new pins until reopen, and waits until the existing ones are gone or ctx is done.
func (g *moveGate) drain(ctx context.Context) {
	drained := make(chan struct{})
	g.mu.Lock()
	if g.moved == nil {
		g.moved = make(chan struct{})
	}
	if g.pins == 0 {
		close(drained)
	} else {
		g.drained = drained
	}
	g.mu.Unlock()
	select {
	case <-drained:
	case <-ctx.Done():
	}
}

func (g *moveGate) reopen() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.moved != nil {
		close(g.moved)
	}
	g.moved, g.drained = nil, nil
}

// leaveIfLagging closes c once another server is better. It returns when c is closed. The next connection reopens the gate.
//
// To the session, that is an ordinary failover. go-zookeeper attaches only to a server that has applied all that the client has
// seen, and from then on the leader rejects the writes that the old server still forwards. A move extends no deadline.
func (d *dialer) leaveIfLagging(c *tappedConn) {
	better := d.awaitBetterServer(c.ctx, c.server, &c.pipeline.clock)
	if better == "" || d.stays.Load() && c.established.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, max(d.SessionTimeout()/8, time.Second)) // holds need the rest of their time to move
	defer cancel()
	d.drain(ctx)
	d.prefer(better, c.server)
	_ = c.Close() // go-zookeeper notices on its next read
}

func (d *dialer) Stay() { d.stays.Store(true) }
