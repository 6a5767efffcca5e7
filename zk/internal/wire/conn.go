package wire

import (
	"bufio"
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"time"
)

// A tappedConn is the network connection that go-zookeeper uses. It inspects the traffic for the handshake, the
// pipeline's replies and the confirmation of a close. It also enforces the handshake timeout, and closes the connection
// if the server stops responding.
type tappedConn struct {
	net.Conn
	in       *bufio.Reader // buffers tap, because go-zookeeper reads each packet in two pieces
	dialer   *dialer
	server   string    // as in the URL
	deadline time.Time // for the handshake

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc

	pipeline    *Pipeline
	replies     replyStream  // used only by tap
	established atomic.Bool  // the handshake is complete
	closing     atomic.Int64 // 1 + the xid of a pending close-session request, or 0
	liveness
}

func newTappedConn(conn net.Conn, d *dialer, server string, handshakeTimeout time.Duration) *tappedConn {
	now := time.Now()
	c := &tappedConn{Conn: conn, dialer: d, server: server, deadline: now.Add(handshakeTimeout), liveness: liveness{opened: now}}
	c.pipeline, c.replies.whole = newPipeline(conn, &d.xids), true
	c.pipeline.clock.add(1) // the handshake
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.in = bufio.NewReader(readerFunc(c.tap))
	return c
}

type readerFunc func(b []byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// Read implements net.Conn.
func (c *tappedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// tap reads from the network, and handles each packet before go-zookeeper sees it.
func (c *tappedConn) tap(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.recordRead()
		if invalid := c.replies.feed(b[:n], c.handlePacket); invalid != nil {
			n, err = 0, invalid
		}
	}
	switch {
	case err == nil:
	case c.established.Load():
		_ = c.Close() // go-zookeeper would first wait for its writer, which may be blocked
	default:
		c.dialer.attemptFailed(newFailure(c.server, true, err), c.opened)
	}
	return n, err
}

func (c *tappedConn) handlePacket(packet []byte) {
	if !c.established.Load() {
		if h, ok := parseHandshake(packet); ok {
			c.dialer.handshakeDone(h, c.opened)
			c.start(PingInterval(h.timeout), c.ping, func() { c.dialer.drop(c) })
		}
		c.pipeline.clock.add(-1)
		c.established.Store(true)
		return
	}
	if !c.pipeline.handlePacket(packet) {
		_ = c.Close() // fails the requests without a reply, and makes go-zookeeper reconnect
	}
	if xid := c.closing.Load(); xid != 0 && len(packet) >= 4 && int64(binary.BigEndian.Uint32(packet)) == xid-1 {
		if c.closing.Swap(0) != 0 {
			close(c.dialer.confirmed)
		}
	}
}

// Write implements net.Conn. It relies on go-zookeeper writing one whole packet per call.
func (c *tappedConn) Write(b []byte) (int, error) {
	if c.established.Load() {
		head := decoder{rest: b}
		_, xid, op := head.int32(), head.int32(), head.int32()
		if op == opCloseSession {
			c.closing.Store(1 + int64(xid))
		}
		return c.pipeline.forward(xid, op, b)
	}
	n, err := c.Conn.Write(b)
	if err != nil {
		c.dialer.attemptFailed(newFailure(c.server, true, err), c.opened)
	}
	return n, err
}

// ping provokes a reply, which go-zookeeper ignores.
func (c *tappedConn) ping() {
	_, _ = c.pipeline.forward(xidPing, opPing, encodeRequest(xidPing, opPing, nil)) // the reader notices a broken connection
}

// Close implements net.Conn.
func (c *tappedConn) Close() error {
	c.stop()
	c.cancel()
	return c.pipeline.close()
}

// SetReadDeadline implements net.Conn.
func (c *tappedConn) SetReadDeadline(t time.Time) error { return c.Conn.SetReadDeadline(c.clamp(t)) }

// SetWriteDeadline implements net.Conn.
func (c *tappedConn) SetWriteDeadline(t time.Time) error { return c.Conn.SetWriteDeadline(c.clamp(t)) }

func (c *tappedConn) clamp(t time.Time) time.Time {
	if !c.established.Load() && (t.IsZero() || t.After(c.deadline)) {
		return c.deadline
	}
	return t
}
