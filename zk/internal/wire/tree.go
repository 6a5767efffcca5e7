package wire

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/reload"
	"github.com/lockctl/lockctl/internal/tlsconfig"
)

// ErrNoResponse means that no server replied in time.
var ErrNoResponse = errors.New("no response")

// A TreeConfig configures a [TreeDialer].
type TreeConfig struct {
	Servers  []string          // in the order in which to try them
	Timeout  time.Duration     // the session timeout to request
	TLS      *tlsconfig.Loader // nil for plaintext connections
	User     string            // for digest authentication; optional
	Password *reload.Password
	Closers  *lifetime.Group // runs TreeConn.Close in the background
}

// A TreeDialer opens TreeConns. It remembers the next server and adapts its handshake timeout, so reuse it for retries.
type TreeDialer struct {
	cfg    TreeConfig
	dialer *dialer
}

// NewTreeDialer returns a dialer for the given configuration.
func NewTreeDialer(cfg TreeConfig) *TreeDialer {
	return &TreeDialer{cfg, newDialer(cfg.Servers, cfg.Timeout, cfg.TLS)}
}

// A TreeConn is a read-only connection with its own session, for watching a tree. It does not use go-zookeeper, never
// reconnects, and is not safe for concurrent use.
type TreeConn struct {
	conn    net.Conn
	in      *bufio.Reader
	ctx     context.Context
	detach  func() // stops ctx from interrupting conn
	closers *lifetime.Group
	timeout time.Duration // the granted session timeout
	onEvent func(kind gozk.EventType, path string)

	xid      int32
	lastSent time.Time
	buf      []byte // the last packet read
}

// Dial tries each server once, and returns the first connection that succeeds. Canceling ctx interrupts the
// connection's methods, which call onEvent for each watch event that they read.
func (td *TreeDialer) Dial(ctx context.Context, onEvent func(kind gozk.EventType, path string)) (*TreeConn, error) {
	var err error
	for range td.cfg.Servers {
		server, _ := td.dialer.Next()
		var c *TreeConn
		if c, err = td.dialServer(ctx, server, onEvent); err == nil {
			return c, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return nil, err
}

func (td *TreeDialer) dialServer(ctx context.Context, server string, onEvent func(gozk.EventType, string)) (*TreeConn, error) {
	d, cfg := td.dialer, &td.cfg
	timeout := d.handshakeTimeout()
	dialCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.connect(dialCtx, "tcp", server)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := &TreeConn{conn: conn, in: bufio.NewReaderSize(conn, 1<<16), ctx: ctx, closers: cfg.Closers, onEvent: onEvent, lastSent: now}
	_ = conn.SetDeadline(now.Add(timeout))
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = conn.SetDeadline(time.Unix(1, 0))
	})
	c.detach = func() {
		if !stop() {
			<-interrupted
		}
	}
	granted, err := c.openSession(cfg.Timeout)
	if err != nil {
		c.detach()
		_ = conn.Close()
		err = handshakeError(server, err)
		d.handshakeFailed(err)
		return nil, err
	}
	c.timeout = granted.timeout
	d.handshakeDone(granted, now)
	d.Connected()
	if cfg.User != "" {
		auth := appendString(make([]byte, 4), "digest")
		if _, err = c.roundTrip(xidAuth, opSetAuth, appendString(auth, cfg.User+":"+cfg.Password.Current())); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

func (c *TreeConn) openSession(timeout time.Duration) (handshake, error) {
	if _, err := c.conn.Write(frame(connectRequest(handshake{timeout: timeout, password: make([]byte, 16)}))); err != nil {
		return handshake{}, err
	}
	reply, err := readSmallPacket(c.in)
	if err != nil {
		return handshake{}, err
	}
	h, ok := parseHandshake(reply)
	if !ok || h.session == 0 {
		return handshake{}, errNotZooKeeper
	}
	return h, nil
}

// Close ends the session and closes the connection. It blocks only if TreeConfig.Closers is already closed.
func (c *TreeConn) Close() {
	c.detach()
	end := func() {
		defer c.conn.Close()
		_ = c.conn.SetDeadline(time.Now().Add(CloseTimeout))
		if _, err := c.conn.Write(encodeRequest(c.xid+1, opCloseSession, nil)); err == nil {
			_, _ = io.Copy(io.Discard, c.in) // the server disconnects when it is done
		}
	}
	if !c.closers.Go(end) {
		end()
	}
}

// Watch sets a persistent watch on path and all of its descendants.
func (c *TreeConn) Watch(path string) error {
	_, err := c.call(opAddWatch, append(appendString(nil, path), 0, 0, 0, watchPersistentRecursive))
	return err
}

// Sync waits for the server to catch up with the leader.
func (c *TreeConn) Sync(path string) error {
	_, err := c.call(opSync, appendString(nil, path))
	return err
}

// Buffered reports whether received data is waiting to be processed.
func (c *TreeConn) Buffered() bool { return c.in.Buffered() > 0 }

// Poll processes one packet, or returns nil at the deadline. It keeps the session alive while it waits.
func (c *TreeConn) Poll(deadline time.Time) error {
	_, err := c.next(deadline)
	return err
}

func (c *TreeConn) send(xid, op int32, body []byte) error {
	c.lastSent = time.Now()
	_ = c.conn.SetWriteDeadline(c.lastSent.Add(c.ioTimeout()))
	if c.ctx.Err() != nil { // check last, because the new deadline may have replaced the one set on cancellation
		return c.ctx.Err()
	}
	_, err := c.conn.Write(encodeRequest(xid, op, body))
	return err
}

// call sends a request and returns the body of its reply, which is valid until the next read.
func (c *TreeConn) call(op int32, body []byte) ([]byte, error) {
	c.xid++
	return c.roundTrip(c.xid, op, body)
}

func (c *TreeConn) roundTrip(xid, op int32, body []byte) ([]byte, error) {
	if err := c.send(xid, op, body); err != nil {
		return nil, err
	}
	for {
		got, err := c.next(time.Time{})
		if err != nil {
			return nil, err
		}
		if got != xid {
			continue
		}
		if code := Code(binary.BigEndian.Uint32(c.buf[12:])); code != 0 {
			return nil, code
		}
		return c.buf[replyHeaderLen:], nil
	}
}

// ioTimeout returns how long the server may be unresponsive.
func (c *TreeConn) ioTimeout() time.Duration { return c.timeout * 2 / 3 }

// setReadDeadline sets the deadline, and returns the context's error for the same reason as send.
func (c *TreeConn) setReadDeadline(t time.Time) error {
	_ = c.conn.SetReadDeadline(t)
	return c.ctx.Err()
}

// next reads the next packet and returns its xid, sending pings while it waits. If a nonzero deadline passes first, it
// returns xidEvent.
func (c *TreeConn) next(deadline time.Time) (xid int32, err error) {
	failAt := time.Now().Add(c.ioTimeout())
	for c.in.Buffered() < 4 {
		now := time.Now()
		switch {
		case !deadline.IsZero() && !now.Before(deadline):
			return xidEvent, nil
		case !now.Before(failAt):
			return 0, fmt.Errorf("%w for %v", ErrNoResponse, c.ioTimeout())
		case now.Sub(c.lastSent) >= c.timeout/3:
			if err := c.send(xidPing, opPing, nil); err != nil {
				return 0, err
			}
		}
		wakeAt := earliest(failAt, c.lastSent.Add(c.timeout/3), deadline)
		if err := c.setReadDeadline(wakeAt); err != nil {
			return 0, err
		}
		if _, err := c.in.Peek(4); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, err
		}
	}
	return c.readPacket()
}

// earliest returns the earliest of three times, ignoring c if it is zero.
func earliest(a, b, c time.Time) time.Time {
	if b.Before(a) {
		a = b
	}
	if !c.IsZero() && c.Before(a) {
		a = c
	}
	return a
}

// readPacket reads a packet whose length is already buffered into c.buf. It calls onEvent if the packet is an event.
func (c *TreeConn) readPacket() (xid int32, err error) {
	head, err := c.in.Peek(4)
	if err != nil {
		return 0, err
	}
	size := int(binary.BigEndian.Uint32(head))
	if size < replyHeaderLen || size > maxReply {
		return 0, errBadReply
	}
	if c.in.Buffered() < 4+size {
		if err := c.setReadDeadline(time.Now().Add(c.ioTimeout())); err != nil {
			return 0, err
		}
	}
	_, _ = c.in.Discard(4)
	if cap(c.buf) < size || cap(c.buf) > 1<<20 && size < 1<<16 { // grow, or shrink after a large reply
		c.buf = make([]byte, size)
	}
	c.buf = c.buf[:size]
	if _, err := io.ReadFull(c.in, c.buf); err != nil {
		return 0, err
	}
	if xid = int32(binary.BigEndian.Uint32(c.buf)); xid == xidEvent {
		d := decoder{rest: c.buf[replyHeaderLen:]}
		kind, path := d.event()
		if d.short {
			return 0, errBadReply
		}
		c.onEvent(kind, path)
	}
	return xid, nil
}

// A ReadOp is one operation of [TreeConn.MultiRead], and its result.
type ReadOp struct {
	Path string
	List bool // list the node's children instead of reading its data

	Err   error // a Code, or nil
	Node  Node
	Names []string
}

func (o *ReadOp) opcode() int32 {
	if o.List {
		return opGetChildren
	}
	return opGetData
}

// MultiRead runs ops in one request and stores their results. It returns the size of the reply in bytes.
func (c *TreeConn) MultiRead(ops []ReadOp) (size int, err error) {
	var b []byte
	header := func(op int32, done byte) {
		b = binary.BigEndian.AppendUint32(b, uint32(op))
		b = append(b, done, 0xff, 0xff, 0xff, 0xff)
	}
	for _, o := range ops {
		header(o.opcode(), 0)
		b = append(appendString(b, o.Path), 0) // no watch
	}
	header(-1, 1)
	reply, err := c.call(opMultiRead, b)
	if err != nil {
		return 0, err
	}
	return len(c.buf), parseReads(reply, ops)
}

func parseReads(reply []byte, ops []ReadOp) error {
	d := decoder{rest: reply}
	for i := range ops {
		o := &ops[i]
		op := d.int32()
		d.take(5)
		switch {
		case op == -1: // the operation failed
			code := Code(d.int32())
			if code == 0 {
				return errBadReply
			}
			o.Err = code
		case op != o.opcode():
			return errBadReply
		case op == opGetData:
			o.Node.Data = append([]byte(nil), d.bytes()...) // copy, because the buffer is reused
			o.Node.Stat = d.stat()
		default:
			o.Names = d.names()
		}
		if d.short {
			return errBadReply
		}
	}
	return nil
}
