package zk

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// The parts of ZooKeeper's protocol that go-zookeeper keeps to itself: the
// handshake, which tells the session's password and real timeout, and the end of
// a session. Packets are a length of four bytes and that many bytes; all numbers
// are big-endian.

const (
	opCloseSession = int32(-11)
	maxPacket      = 64   // of an answer to what is sent here
	maxGreeting    = 1024 // far more than any has
	minAnswer      = 16   // its header
	// maxAnswer is a gigabyte. Servers answer with as much as a node has, or the names of its children:
	// up to 1 MB by default, and some 100 MB where jute.maxbuffer was raised.
	maxAnswer = 1 << 30
)

var (
	errNoZooKeeper = errors.New("the response is not from a ZooKeeper server")
	errBadAnswer   = errors.New("malformed response from the server")
)

// A greeting is the server's answer to a connect request.
type greeting struct {
	timeout  time.Duration
	session  int64 // 0 says that the session asked for is over
	password []byte
}

func readGreeting(packet []byte) (greeting, bool) {
	if len(packet) < 20 {
		return greeting{}, false
	}
	g := greeting{
		timeout: time.Duration(binary.BigEndian.Uint32(packet[4:])) * time.Millisecond,
		session: int64(binary.BigEndian.Uint64(packet[8:])),
	}
	size := int64(binary.BigEndian.Uint32(packet[16:]))
	if size > int64(len(packet)-20) {
		return greeting{}, false
	}
	g.password = append(g.password, packet[20:20+size]...)
	return g, true
}

// endSession attaches to a session on a new connection and closes it. nil means
// that the server says it is over.
//
// The request to close follows the handshake without waiting for the answer,
// which the server allows: to attach alone would make the session live longer,
// again and again if only the answers are lost.
func endSession(ctx context.Context, conn net.Conn, g greeting) error {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // unblocks what follows
	const xid = 1
	if _, err := conn.Write(append(packet(hello(g)), request(xid, opCloseSession, nil)...)); err != nil {
		return err
	}

	answer, err := readPacket(conn)
	if err != nil {
		return err
	}
	switch back, ok := readGreeting(answer); {
	case !ok:
		return errors.New("malformed response to a connect request")
	case back.session == 0:
		return nil
	}
	answer, err = readPacket(conn)
	if err != nil {
		return err
	}
	if len(answer) < 16 || binary.BigEndian.Uint32(answer) != xid {
		return errors.New("malformed response to a close-session request")
	}
	return nil
}

// hello is a connect request: to attach to a session or, if its number is 0, to open one.
func hello(g greeting) []byte {
	b := binary.BigEndian.AppendUint32(nil, 0) // version of the protocol
	b = binary.BigEndian.AppendUint64(b, 0)    // the last zxid seen
	b = binary.BigEndian.AppendUint32(b, uint32(g.timeout.Milliseconds()))
	b = binary.BigEndian.AppendUint64(b, uint64(g.session))
	b = binary.BigEndian.AppendUint32(b, uint32(len(g.password)))
	return append(b, g.password...)
}

func packet(content []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(content))), content...)
}

func readPacket(conn io.Reader) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxPacket {
		return nil, fmt.Errorf("response of %d bytes is too large", n)
	}
	answer := make([]byte, n)
	_, err := io.ReadFull(conn, answer)
	return answer, err
}

// packets cuts a stream into packets and shows the beginning of each.
type packets struct {
	whole bool   // all of each is shown, and may be kept
	head  []byte // of the packet being read: its length, then what is shown
	rest  int64  // bytes still to come after the head
}

func (p *packets) feed(data []byte, show func(packet []byte)) {
	for len(data) > 0 {
		if len(p.head) == 4+p.want() && p.rest > 0 { // skip what is not kept
			n := min(p.rest, int64(len(data)))
			p.rest -= n
			data = data[n:]
			if p.rest == 0 {
				p.done(show)
			}
			continue
		}
		n := min(4+p.want()-len(p.head), len(data))
		p.head, data = append(p.head, data[:n]...), data[n:]
		if len(p.head) >= 4 && len(p.head) == 4+p.want() {
			p.rest = p.size() - int64(p.want())
			if p.rest == 0 {
				p.done(show)
			}
		}
	}
}

func (p *packets) done(show func([]byte)) {
	show(p.head[4:])
	p.head = nil
}

func (p *packets) size() int64 { return int64(binary.BigEndian.Uint32(p.head)) }

// want is how many bytes of the packet are kept; 0 before its length is known.
func (p *packets) want() int {
	if len(p.head) < 4 {
		return 0
	}
	if p.whole {
		return int(min(p.size(), maxAnswer))
	}
	return int(min(p.size(), maxPacket))
}

// answers are what a server sends: a greeting, and then answers with headers. The library believes any
// length, and takes as much memory: more than a gigabyte, if a database or a web server has
// answered. It panics if there is no header.
type answers struct {
	packets
	greeted bool
	bad     error
}

// feed shows the packets until one can't be from a ZooKeeper server, and returns why it can't.
func (a *answers) feed(data []byte, show func(packet []byte)) error {
	a.packets.feed(data, func(packet []byte) {
		switch {
		case a.bad != nil:
			return
		case a.greeted && len(packet) < minAnswer:
			a.bad = errBadAnswer
			return
		case !a.greeted:
			if _, a.greeted = readGreeting(packet); !a.greeted || a.size() > maxGreeting {
				a.bad = errNoZooKeeper
				return
			}
		}
		show(packet)
	})
	switch {
	case a.bad != nil, len(a.head) < 4:
	case !a.greeted && a.size() > maxGreeting:
		a.bad = errNoZooKeeper
	case a.size() > maxAnswer:
		a.bad = errBadAnswer
	}
	return a.bad
}

// A wire is a network connection under go-zookeeper that listens in: to the
// greeting, and to the answers to its pipeline and to the closing of the session. Until the
// greeting is complete it bounds all reading and writing.
type wire struct {
	net.Conn
	in     *bufio.Reader // of what is listened in on: the library reads each packet in two pieces
	dialer *dialer
	made   time.Time
	limit  time.Time // for the handshake

	pipeline *pipeline
	answers  answers // used by listen alone
	greeted  atomic.Bool
	closing  atomic.Int64 // 1 + xid of the request to close the session
	read     atomic.Int64 // when data last came in, or else the connection was made, in Unix nanoseconds
}

func newWire(conn net.Conn, d *dialer, handshake time.Duration) *wire {
	now := time.Now()
	w := &wire{Conn: conn, dialer: d, made: now, limit: now.Add(handshake)}
	w.pipeline, w.answers.whole = newPipeline(conn), true
	w.read.Store(now.UnixNano())
	w.in = bufio.NewReader(readerFunc(w.listen))
	return w
}

type readerFunc func(b []byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// Read implements net.Conn.
func (w *wire) Read(b []byte) (int, error) { return w.in.Read(b) }

func (w *wire) listen(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 {
		w.read.Store(time.Now().UnixNano())
		if bad := w.answers.feed(b[:n], w.incoming); bad != nil {
			n, err = 0, bad
		}
	}
	switch {
	case err == nil:
	case w.greeted.Load():
		_ = w.Close() // the library would first wait for a write that may be stuck
	default:
		w.dialer.unanswered(noGreeting(w.RemoteAddr().String(), err))
	}
	return n, err
}

// errHungUp says that a server is there and takes no connections, so that waiting for it to answer is of no use.
var errHungUp = errors.New("closes connections immediately: it is not serving requests, or this host has reached its maxClientCnxns limit")

// noGreeting is the error of a server that accepted a connection and has sent no greeting.
func noGreeting(server string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return fmt.Errorf("%s %w", server, errHungUp)
	}
	return fmt.Errorf("%s did not complete the ZooKeeper handshake: %w", server, err)
}

func (w *wire) incoming(packet []byte) {
	if !w.greeted.Load() {
		if g, ok := readGreeting(packet); ok {
			w.dialer.greeted(g, w.made)
		}
		w.greeted.Store(true)
		return
	}
	w.pipeline.received(packet)
	if xid := w.closing.Load(); xid != 0 && len(packet) >= 4 && int64(binary.BigEndian.Uint32(packet)) == xid-1 {
		if w.closing.Swap(0) != 0 {
			close(w.dialer.confirmed)
		}
	}
}

// Write implements net.Conn. The library writes one packet at a time.
func (w *wire) Write(b []byte) (int, error) {
	if w.greeted.Load() {
		head := fields{rest: b}
		_, xid, op := head.int32(), head.int32(), head.int32()
		if op == opCloseSession {
			w.closing.Store(1 + int64(xid))
		}
		return w.pipeline.pass(xid, op, b)
	}
	n, err := w.Conn.Write(b)
	if err != nil {
		w.dialer.unanswered(noGreeting(w.RemoteAddr().String(), err))
	}
	return n, err
}

// Close implements net.Conn.
func (w *wire) Close() error { return w.pipeline.close() }

// SetReadDeadline implements net.Conn.
func (w *wire) SetReadDeadline(t time.Time) error { return w.Conn.SetReadDeadline(w.bound(t)) }

// SetWriteDeadline implements net.Conn.
func (w *wire) SetWriteDeadline(t time.Time) error { return w.Conn.SetWriteDeadline(w.bound(t)) }

func (w *wire) bound(t time.Time) time.Time {
	if !w.greeted.Load() && (t.IsZero() || t.After(w.limit)) {
		return w.limit
	}
	return t
}

func (w *wire) lastRead() time.Time { return time.Unix(0, w.read.Load()) }
