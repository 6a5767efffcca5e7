package wire

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/connect/reload"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

// ErrNoResponse means that no server replied in time.
var ErrNoResponse = errors.New("no response")

// ErrOvertaken means that a TreeConn has ended because another server is better. The next connection goes there.
var ErrOvertaken = errors.New("the server lags behind the others")

// xidSync is the xid of a TreeConn's periodic sync. Its other requests start at 1.
const xidSync = int32(0)

// A TreeConfig configures a [TreeDialer].
type TreeConfig struct {
	Servers  []string          // in the order in which to try them
	Timeout  time.Duration     // the session timeout to request
	TLS      *tlsconfig.Loader // nil for plaintext connections
	SASL     sasl.Mechanism    // optional
	User     string            // for digest authentication; optional
	Password *reload.Password
	Guard    *onecluster.Guard // nil for one server
	Group    *lifetime.Group   // owns the goroutines of each connection
}

// A TreeDialer opens TreeConns. It remembers the next server and adapts its handshake timeout, so reuse it for retries.
type TreeDialer struct {
	cfg    TreeConfig
	dialer *dialer
	limit  readLimit
}

// NewTreeDialer returns a dialer for the given configuration.
func NewTreeDialer(cfg TreeConfig) *TreeDialer {
	d := newDialer(cfg.Servers, cfg.Timeout, cfg.TLS)
	d.sasl, d.guard = cfg.SASL, cfg.Guard
	return &TreeDialer{cfg: cfg, dialer: d}
}

// A TreeConn is a read-only connection with its own session, for watching and reading a tree. It does not use
// go-zookeeper and never reconnects. It ends if another server is better, or if its server does not confirm in time that it
// is current. It is safe for concurrent use.
type TreeConn struct {
	conn    net.Conn
	timeout time.Duration // the granted session timeout
	alone   bool          // there is no other server
	clock   replyClock
	limit   *readLimit
	syncing atomic.Bool // a sync from writeLoop has no reply yet

	// Only readLoop uses these.
	replyAt time.Time // when part of a reply last arrived
	inReply bool      // the current packet is a reply

	onEvent func(kind gozk.EventType, path string)

	ctx      context.Context // canceled, with the reason as its cause, when the connection ends
	cancel   context.CancelCauseFunc
	outgoing chan []byte

	mu      sync.Mutex
	xid     int32
	pending map[int32]chan<- []byte // receives the reply, by xid
}

// Dial tries each server once, and returns the first connection that succeeds. Canceling ctx closes the connection and
// ends its session.
//
// The connection calls onEvent for each watch event, before it delivers any later reply. onEvent must not block.
func (td *TreeDialer) Dial(ctx context.Context, onEvent func(kind gozk.EventType, path string)) (*TreeConn, error) {
	var err error
	for range td.cfg.Servers {
		server, _ := td.dialer.Next()
		var c *TreeConn
		if c, err = td.dialServer(ctx, server, onEvent); err == nil {
			return c, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
	if err = cmp.Or(td.dialer.LastErr(), err); errors.As(err, new(saslError)) {
		// ErrHungUp makes callers fall back to the session's connection, which outlives an expired ticket.
		err = &reach.Error{Text: err.Error(), Kind: ErrHungUp, Cause: err}
	}
	return nil, err
}

func (td *TreeDialer) dialServer(ctx context.Context, server string, onEvent func(gozk.EventType, string)) (*TreeConn, error) {
	d, cfg := td.dialer, &td.cfg
	timeout := d.handshakeTimeout()
	dialCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := d.connect(dialCtx, "tcp", server)
	if err == nil {
		conn, err = d.withSASL(ctx, conn, server)
	}
	if err != nil {
		return nil, err
	}
	c := &TreeConn{conn: conn, alone: len(cfg.Servers) == 1, onEvent: onEvent, outgoing: make(chan []byte), pending: map[int32]chan<- []byte{}}
	c.limit = &td.limit
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	c.clock.add(1) // the handshake
	if !c.alone {
		cfg.Group.Go(func() {
			if better := d.awaitBetterServer(c.ctx, server, &c.clock); better != "" {
				d.prefer(better, server)
				c.cancel(ErrOvertaken)
			}
		})
	}
	opened := time.Now()
	_ = conn.SetDeadline(opened.Add(timeout))
	granted, err := openSession(c.ctx, conn, cfg.Timeout)
	if err != nil {
		c.cancel(err)
		_ = conn.Close()
		d.attemptFailed(newFailure(server, true, err), opened)
		return nil, c.Err()
	}
	c.clock.add(-1)
	d.handshakeDone(granted, opened)
	d.Connected()

	c.timeout, c.replyAt = granted.timeout, time.Now()
	if !cfg.Group.Go(c.run) {
		c.cancel(driver.ErrClosed)
		c.run() // ends the session
		return nil, driver.ErrClosed
	}
	if cfg.User != "" {
		auth := appendString(make([]byte, 4), "digest")
		if _, err = c.roundTrip(ctx, xidAuth, opSetAuth, appendString(auth, cfg.User+":"+cfg.Password.Current())); err != nil {
			c.cancel(err)
			return nil, err
		}
	}
	return c, nil
}

func openSession(ctx context.Context, conn net.Conn, timeout time.Duration) (handshake, error) {
	reply, err := exchange(ctx, conn, frame(connectRequest(newSessionRequest(timeout))))
	if err != nil {
		return handshake{}, err
	}
	h, ok := parseHandshake(reply)
	if !ok || h.session == 0 || h.timeout <= 0 {
		return handshake{}, errNotZooKeeper
	}
	return h, nil
}

// Done returns a channel that is closed when the connection has broken or was closed.
func (c *TreeConn) Done() <-chan struct{} { return c.ctx.Done() }

// Err returns the reason why the connection ended, or nil if it has not.
func (c *TreeConn) Err() error { return context.Cause(c.ctx) }

// run serves the connection until it ends, and then closes the session.
func (c *TreeConn) run() {
	var loops sync.WaitGroup
	loops.Go(c.writeLoop)
	loops.Go(func() { c.cancel(c.readLoop()) }) // the server disconnects once it has closed the session
	<-c.ctx.Done()
	timer := time.AfterFunc(CloseTimeout, func() { _ = c.conn.Close() })
	loops.Wait()
	timer.Stop()
	_ = c.conn.Close()
}

// ioTimeout returns how long the server may send no reply. If there are other servers, the connection leaves a silent one
// sooner, and a short timeout would only add reconnects while all are slow.
func (c *TreeConn) ioTimeout() time.Duration {
	if c.alone {
		return min(c.timeout/3, 2*PingInterval(c.timeout))
	}
	return c.timeout / 3
}

// writeLoop sends requests, periodic syncs, and finally the request that closes the session. The server replies in order, so
// there are no more replies until it has caught up with a sync. In the meantime, pings keep the session alive.
func (c *TreeConn) writeLoop() {
	ticker := time.NewTicker(c.timeout * 3 / 40)
	defer ticker.Stop()
	for closing := false; !closing; {
		var packet []byte
		select {
		case packet = <-c.outgoing:
		case <-ticker.C:
			packet = encodeRequest(xidPing, opPing, nil)
			if !c.syncing.Load() {
				c.syncing.Store(true)
				packet = encodeRequest(xidSync, opSync, appendString(nil, "/"))
			}
		case <-c.ctx.Done():
			packet, closing = encodeRequest(c.nextXid(), opCloseSession, nil), true
		}
		c.clock.add(1)
		_ = c.conn.SetWriteDeadline(time.Now().Add(c.ioTimeout()))
		if _, err := c.conn.Write(packet); err != nil {
			c.cancel(err)
			return
		}
	}
}

// readLoop dispatches replies and events until a read fails.
func (c *TreeConn) readLoop() error {
	in := bufio.NewReaderSize(readerFunc(c.read), 1<<16)
	var head [4]byte
	for {
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(head[:])
		if size < replyHeaderLen || size > maxReply {
			return errBadReply
		}
		packet := make([]byte, size)
		if _, err := io.ReadFull(in, packet[:4]); err != nil {
			return err
		}
		c.inReply = int32(binary.BigEndian.Uint32(packet)) != xidEvent
		c.noteProgress()
		if _, err := io.ReadFull(in, packet[4:]); err != nil {
			return err
		}
		c.inReply = false
		if err := c.dispatch(packet); err != nil {
			return err
		}
	}
}

// noteProgress postpones the timeout of read during a reply. Events do not count, because a lagging server sends old ones.
func (c *TreeConn) noteProgress() {
	if c.inReply {
		c.replyAt = time.Now()
	}
}

// read limits the time without progress rather than the time per packet, because a large reply can take longer than the
// session timeout on a slow link.
func (c *TreeConn) read(b []byte) (int, error) {
	_ = c.conn.SetReadDeadline(c.replyAt.Add(c.ioTimeout()))
	n, err := c.conn.Read(b)
	c.noteProgress()
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("%w for %v", ErrNoResponse, c.ioTimeout())
	case errors.Is(err, io.EOF):
		err = fmt.Errorf("the server closed the connection: %w", err)
	}
	return n, err
}

func (c *TreeConn) dispatch(packet []byte) error {
	xid := int32(binary.BigEndian.Uint32(packet))
	if xid == xidEvent {
		d := decoder{rest: packet[replyHeaderLen:]}
		kind, path := d.event()
		if d.short {
			return errBadReply
		}
		c.onEvent(kind, path)
		return nil
	}
	c.clock.add(-1)
	if xid == xidSync {
		c.syncing.Store(false)
	}
	if replyCode(packet) == Unimplemented { // the server disconnects next, and every caller needs the reason
		return Unimplemented
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if reply := c.pending[xid]; reply != nil {
		delete(c.pending, xid)
		reply <- packet
	}
	return nil
}

func replyCode(packet []byte) Code { return Code(binary.BigEndian.Uint32(packet[12:])) }

// nextXid returns a positive xid, because negative ones are reserved.
func (c *TreeConn) nextXid() int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.xid = max(c.xid+1, 1)
	return c.xid
}

// roundTrip sends a request and returns its reply, including the header.
func (c *TreeConn) roundTrip(ctx context.Context, xid, op int32, body []byte) ([]byte, error) {
	reply := make(chan []byte, 1)
	c.mu.Lock()
	c.pending[xid] = reply
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pending, xid)
	}()
	request := encodeRequest(xid, op, body)
	for outgoing := c.outgoing; ; outgoing = nil {
		select {
		case outgoing <- request:
		case packet := <-reply:
			if code := replyCode(packet); code != 0 {
				return nil, code
			}
			return packet, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-c.ctx.Done():
			return nil, c.Err()
		}
	}
}

// Watch sets a persistent watch on path and all of its descendants. The watch lasts as long as the connection.
func (c *TreeConn) Watch(ctx context.Context, path string) error {
	_, err := c.roundTrip(ctx, c.nextXid(), opAddWatch, append(appendString(nil, path), 0, 0, 0, watchPersistentRecursive))
	return err
}

// Sync waits for the server to catch up with the leader. It returns the last zxid that the server has applied.
func (c *TreeConn) Sync(ctx context.Context, path string) (zxid int64, err error) {
	reply, err := c.roundTrip(ctx, c.nextXid(), opSync, appendString(nil, path))
	if err != nil {
		return 0, err
	}
	return int64(binary.BigEndian.Uint64(reply[4:])), nil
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

// size returns the number of bytes that the operation adds to a request.
func (o *ReadOp) size() int { return opHeaderLen + 4 + len(o.Path) + 1 }

// MultiRead runs ops in order and stores their results. It returns the size of the replies in bytes. It sends one request, unless
// such a request has ended an earlier connection of the dialer.
func (c *TreeConn) MultiRead(ctx context.Context, ops []ReadOp) (size int, _ error) {
	for len(ops) > 0 {
		batch := c.limit.fit(ops)
		n, err := c.readTogether(ctx, batch)
		if err != nil {
			return 0, err
		}
		size, ops = size+n, ops[len(batch):]
	}
	return size, nil
}

func (c *TreeConn) readTogether(ctx context.Context, ops []ReadOp) (size int, err error) {
	if err := c.Err(); err != nil { // not this request's fault
		return 0, err
	}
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
	reply, err := c.roundTrip(ctx, c.nextXid(), opMultiRead, b)
	if err != nil {
		if ctx.Err() == nil && c.Err() != nil && !errors.Is(err, ErrOvertaken) {
			c.limit.recordLoss(len(b))
		}
		return 0, err
	}
	c.limit.recordReply(len(b))
	return len(reply), parseReads(reply[replyHeaderLen:], ops)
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
			o.Node.Data = append([]byte(nil), d.bytes()...) // copy, so that one value does not retain the whole reply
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
