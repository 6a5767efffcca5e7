package wire

import (
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// minSlowSyncs is how many consecutive syncs must be overdue before a user's connection moves.
const minSlowSyncs = 2

// A userLag decides when a user's connection leaves a lagging server. Its dialer does not know the other servers, so it cannot
// compare them. Instead, it tries the next server once, and stays there until a sync has been fast again.
type userLag struct {
	patience time.Duration
	moved    *atomic.Bool // no sync has been fast since the last move; shared by the connections of a dialer

	mu        sync.Mutex
	started   bool // the connect request was sent
	inFlight  int
	syncXid   int32
	syncStart time.Time // zero unless a sync is being timed
	slowSyncs int
}

// sent records a packet that is about to be written.
func (l *userLag) sent(packet []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	head := decoder{rest: packet}
	_, xid, op := head.int32(), head.int32(), head.int32()
	if l.started && op == opPing { // no caller waits for it
		return
	}
	if l.started && op == opSync && l.syncStart.IsZero() {
		l.syncXid, l.syncStart = xid, time.Now()
	}
	l.started = true
	l.inFlight++
}

// received records the start of a packet from the server.
func (l *userLag) received(packet []byte) {
	xid := int32(binary.BigEndian.Uint32(packet))
	if xid == xidEvent || xid == xidPing {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight--
	if l.syncStart.IsZero() || xid != l.syncXid {
		return
	}
	l.slowSyncs++
	if time.Since(l.syncStart) < l.patience {
		l.slowSyncs = 0
		l.moved.Store(false)
	}
	l.syncStart = time.Time{}
}

// leaveIfDue closes conn if its server lags, but only between requests, which would fail and may be the user's own.
func (l *userLag) leaveIfDue(conn io.Closer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slowSyncs >= minSlowSyncs && l.inFlight == 0 && !l.moved.Load() {
		l.moved.Store(true)
		_ = conn.Close() // go-zookeeper notices on its next read
	}
}
