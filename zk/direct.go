package zk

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

	"github.com/lockctl/lockctl/recipes/driver"
)

// A direct is a connection to a server without go-zookeeper, with a session of its own that has no
// nodes. It is for one goroutine.
type direct struct {
	conn    net.Conn
	in      *bufio.Reader
	ctx     context.Context
	unhook  func()                                 // ends the context's part in the connection
	timeout time.Duration                          // of the session
	event   func(kind gozk.EventType, path string) // is called while something is read

	xid  int32
	sent time.Time // when something was last sent
	buf  []byte    // of the last packet read
}

// direct connects to one of the dialer's servers, until the context ends.
func (s *store) direct(ctx context.Context, d *dialer, event func(gozk.EventType, string)) (*direct, error) {
	if s.ctx.Err() != nil {
		return nil, driver.ErrClosed
	}
	var err error
	for range d.servers {
		server, _ := d.Next()
		var c *direct
		if c, err = s.directTo(ctx, d, server, event); err == nil {
			return c, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return nil, err
}

func (s *store) directTo(ctx context.Context, d *dialer, server string, event func(gozk.EventType, string)) (*direct, error) {
	limit := d.handshakeTime()
	dialing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := d.connect(dialing, "tcp", server)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	c := &direct{conn: conn, in: bufio.NewReaderSize(conn, 1<<16), ctx: ctx, event: event, sent: now}
	_ = conn.SetDeadline(now.Add(limit))
	unblocked := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(unblocked)
		_ = conn.SetDeadline(time.Unix(1, 0))
	})
	c.unhook = func() {
		if !stop() {
			<-unblocked
		}
	}
	granted, err := c.greet(s.opts.TTL)
	if err != nil {
		c.unhook()
		_ = conn.Close()
		err = noGreeting(server, err)
		d.unanswered(err)
		return nil, err
	}
	c.timeout = granted.timeout
	d.greeted(granted, now)
	d.Connected()
	if s.opts.User != "" {
		auth := appendString(make([]byte, 4), "digest")
		if _, err = c.call(xidAuth, opSetAuth, appendString(auth, s.opts.User+":"+s.opts.password.Now())); err != nil {
			s.hangUp(c)
			return nil, err
		}
	}
	return c, nil
}

// greet opens a session.
func (c *direct) greet(timeout time.Duration) (greeting, error) {
	if _, err := c.conn.Write(packet(hello(greeting{timeout: timeout, password: make([]byte, 16)}))); err != nil {
		return greeting{}, err
	}
	answer, err := readPacket(c.in)
	if err != nil {
		return greeting{}, err
	}
	g, ok := readGreeting(answer)
	if !ok || g.session == 0 {
		return greeting{}, errNoZooKeeper
	}
	return g, nil
}

// hangUp ends the session and the connection, in the background.
func (s *store) hangUp(c *direct) {
	c.unhook()
	end := func() {
		defer c.conn.Close()
		_ = c.conn.SetDeadline(time.Now().Add(closeWait))
		if _, err := c.conn.Write(request(c.xid+1, opCloseSession, nil)); err == nil {
			_, _ = io.Copy(io.Discard, c.in) // until the server has done it, and hangs up
		}
	}
	if !s.background.Go(end) {
		end() // the store is closed
	}
}

func (c *direct) send(xid, op int32, body []byte) error {
	c.sent = time.Now()
	_ = c.conn.SetWriteDeadline(c.sent.Add(c.patience()))
	if c.ctx.Err() != nil { // after that, or the deadline would undo what the end of the context has set
		return c.ctx.Err()
	}
	_, err := c.conn.Write(request(xid, op, body))
	return err
}

// ask returns the answer to a request, which is valid until more is read.
func (c *direct) ask(op int32, body []byte) ([]byte, error) {
	c.xid++
	return c.call(c.xid, op, body)
}

func (c *direct) call(xid, op int32, body []byte) ([]byte, error) {
	if err := c.send(xid, op, body); err != nil {
		return nil, err
	}
	for {
		answered, err := c.read(time.Time{})
		if err != nil {
			return nil, err
		}
		if answered != xid {
			continue
		}
		if failed := code(binary.BigEndian.Uint32(c.buf[12:])); failed != 0 {
			return nil, failed
		}
		return c.buf[16:], nil
	}
}

// patience is for how long nothing may come in.
func (c *direct) patience() time.Duration { return c.timeout * 2 / 3 }

// readBy bounds what is read, and returns the context's error if that is over.
func (c *direct) readBy(t time.Time) error {
	_ = c.conn.SetReadDeadline(t)
	return c.ctx.Err() // see send
}

// read returns the xid of the next packet, and passes it on if it is an event. It returns xidEvent too when the time has
// come. It keeps the session alive meanwhile.
func (c *direct) read(until time.Time) (xid int32, err error) {
	giveUp := time.Now().Add(c.patience())
	for c.in.Buffered() < 4 {
		now := time.Now()
		switch {
		case !until.IsZero() && !now.Before(until):
			return xidEvent, nil
		case !now.Before(giveUp):
			return 0, fmt.Errorf("%w for %v", errNoAnswer, c.patience())
		case now.Sub(c.sent) >= c.timeout/3:
			if err := c.send(xidPing, opPing, nil); err != nil {
				return 0, err
			}
		}
		next := earliest(giveUp, c.sent.Add(c.timeout/3), until)
		if err := c.readBy(next); err != nil {
			return 0, err
		}
		if _, err := c.in.Peek(4); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, err
		}
	}
	return c.packet()
}

func earliest(a, b, c time.Time) time.Time {
	if b.Before(a) {
		a = b
	}
	if !c.IsZero() && c.Before(a) {
		a = c
	}
	return a
}

// packet reads one packet, whose beginning is there.
func (c *direct) packet() (xid int32, err error) {
	head, err := c.in.Peek(4)
	if err != nil {
		return 0, err
	}
	size := int(binary.BigEndian.Uint32(head))
	if size < minAnswer || size > maxAnswer {
		return 0, errBadAnswer
	}
	if c.in.Buffered() < 4+size {
		if err := c.readBy(time.Now().Add(c.patience())); err != nil {
			return 0, err
		}
	}
	_, _ = c.in.Discard(4)
	if cap(c.buf) < size || cap(c.buf) > 1<<20 && size < 1<<16 { // don't keep what one large answer took
		c.buf = make([]byte, size)
	}
	c.buf = c.buf[:size]
	if _, err := io.ReadFull(c.in, c.buf); err != nil {
		return 0, err
	}
	if xid = int32(binary.BigEndian.Uint32(c.buf)); xid == xidEvent {
		f := fields{rest: c.buf[16:]}
		kind, path := f.event()
		if f.bad {
			return 0, errBadAnswer
		}
		c.event(kind, path)
	}
	return xid, nil
}

// A readOp is one part of a request to read many nodes, and what the server says to it.
type readOp struct {
	op   int32 // opGetData or opGetChildren
	path string

	err   error // a code, or nil
	node  node
	names []string
}

// readMany fills in the answers to all.
func (c *direct) readMany(ops []readOp) error {
	var b []byte
	header := func(op int32, done byte) {
		b = binary.BigEndian.AppendUint32(b, uint32(op))
		b = append(b, done, 0xff, 0xff, 0xff, 0xff)
	}
	for _, o := range ops {
		header(o.op, 0)
		b = append(appendString(b, o.path), 0) // no watch
	}
	header(-1, 1)
	answer, err := c.ask(opMultiRead, b)
	if err != nil {
		return err
	}
	return parseReads(answer, ops)
}

func parseReads(answer []byte, ops []readOp) error {
	f := fields{rest: answer}
	for i := range ops {
		o := &ops[i]
		op := f.int32()
		f.take(5)
		switch {
		case op == -1: // an error
			failed := code(f.int32())
			if failed == 0 {
				return errBadAnswer
			}
			o.err = failed
		case op != o.op:
			return errBadAnswer
		case op == opGetData:
			o.node.data = append([]byte(nil), f.bytes()...) // the answer is not kept
			o.node.stat = f.stat()
		default:
			o.names = f.names()
		}
		if f.bad {
			return errBadAnswer
		}
	}
	return nil
}

var errNoAnswer = errors.New("no response")
