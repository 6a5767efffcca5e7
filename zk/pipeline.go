package zk

import (
	"encoding/binary"
	"math"
	"net"
	"sync"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/lifetime"
)

// A pipeline sends requests on a connection of go-zookeeper's, past the library. That saves the two goroutines by
// which a request would pass, lets several go in one write, and tells the zxid of each answer.
//
// The server answers in order. The library reads these answers too: it notes their zxids, so that it never goes on
// with a server that is behind them, and drops them.
type pipeline struct {
	conn    net.Conn
	writing sync.Mutex // keeps packets whole, and in the order of pending

	mu         sync.Mutex
	ready      bool  // the library has presented its credentials
	closed     bool  // the connection is of no more use
	xid        int32 // for our requests: as far as can be from those of the library
	pending    []*batch
	watches    map[string][]dataWatch // by path
	unanswered int                    // requests, also the library's
	backlog    int                    // bytes that were written since there were none
}

// smallBacklog is how many bytes every system takes for a connection without waiting for its other end.
const smallBacklog = 4 << 10

// An exchange is a request and its answer.
type exchange struct {
	op    int32
	body  []byte
	watch *dataWatch // that the request sets, or nil

	zxid   int64 // as of which the answer is: for a write that of the write
	answer fields
	err    error // as the library would return it
}

// A dataWatch is one on a node's data. It lasts no longer than its connection. Its functions are called in the
// order in which the server tells, and must neither block nor use the pipeline.
type dataWatch struct {
	path     string
	answered func()
	fired    func(deleted bool) // is not called if the request has failed
}

// A batch is requests that are sent together.
type batch struct {
	xid  int32
	rest []*exchange // without an answer so far
	done chan struct{}
}

func newPipeline(conn net.Conn) *pipeline {
	return &pipeline{conn: conn, watches: map[string][]dataWatch{}}
}

// usable reports whether requests can be sent.
func (p *pipeline) usable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ready && !p.closed
}

// send returns a channel that is closed when all requests are answered, or have failed. It does not block: a write
// that may is left to a goroutine of the group.
func (p *pipeline) send(group *lifetime.Group, requests ...*exchange) <-chan struct{} {
	b := &batch{rest: requests, done: make(chan struct{})}
	if p.writing.TryLock() {
		defer p.writing.Unlock()
		if p.hasRoom(b) {
			p.write(b)
			return b.done
		}
	}
	if !group.Go(func() {
		p.writing.Lock()
		defer p.writing.Unlock()
		p.write(b)
	}) {
		b.fail(gozk.ErrClosing)
	}
	return b.done
}

func (p *pipeline) hasRoom(b *batch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := p.backlog
	for _, e := range b.rest {
		size += len(e.body)
	}
	return size <= smallBacklog
}

// write is called with p.writing held.
func (p *pipeline) write(b *batch) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		b.fail(gozk.ErrConnectionClosed)
		return
	}
	b.xid = p.xid
	var packets []byte
	for _, e := range b.rest {
		packets = append(packets, request(b.xid, e.op, e.body)...)
	}
	p.pending = append(p.pending, b)
	p.unanswered += len(b.rest)
	p.backlog += len(packets)
	p.mu.Unlock()
	if _, err := p.conn.Write(packets); err != nil {
		_ = p.close() // the library finds out by reading
	}
}

// pass writes a request of the library's. On each connection that waits for the answers to its credentials before
// it sends anything else.
func (p *pipeline) pass(xid, op int32, packet []byte) (int, error) {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.mu.Lock()
	if xid >= 0 && op != opSetAuth {
		p.ready, p.xid = true, (xid+1<<30)&math.MaxInt32
	}
	p.unanswered++
	p.backlog += len(packet)
	p.mu.Unlock()
	return p.conn.Write(packet)
}

// received takes a packet of the server's, of at least minAnswer bytes, and may keep it.
func (p *pipeline) received(packet []byte) {
	xid := int32(binary.BigEndian.Uint32(packet))
	p.mu.Lock()
	defer p.mu.Unlock()
	if xid == xidEvent {
		f := fields{rest: packet[minAnswer:]}
		if kind, path := f.event(); kind == gozk.EventNodeDeleted || kind == gozk.EventNodeDataChanged {
			p.fire(path, kind == gozk.EventNodeDeleted)
		}
		return
	}
	if p.unanswered--; p.unanswered == 0 {
		p.backlog = 0
	}
	if len(p.pending) == 0 || p.pending[0].xid != xid {
		return
	}
	b := p.pending[0]
	e := b.rest[0]
	e.answer = fields{rest: packet[4:]}
	e.zxid = e.answer.int64()
	e.settle(code(e.answer.int32()).asLibrary())
	if w := e.watch; w != nil && e.err == nil {
		p.watches[w.path] = append(p.watches[w.path], *w)
	}
	if b.rest = b.rest[1:]; len(b.rest) == 0 {
		p.pending[0], p.pending = nil, p.pending[1:]
		close(b.done)
	}
}

// fire is called with p.mu held.
func (p *pipeline) fire(path string, deleted bool) {
	for _, w := range p.watches[path] {
		w.fired(deleted)
	}
	delete(p.watches, path)
}

// close closes the connection. What has no answer by then may have been done or not.
func (p *pipeline) close() error {
	p.mu.Lock()
	for _, b := range p.pending {
		b.fail(gozk.ErrConnectionClosed)
	}
	for path := range p.watches {
		p.fire(path, false)
	}
	p.closed, p.pending = true, nil
	p.mu.Unlock()
	return p.conn.Close()
}

func (b *batch) fail(err error) {
	for _, e := range b.rest {
		e.settle(err)
	}
	close(b.done)
}

func (e *exchange) settle(err error) {
	if e.err = err; e.watch != nil {
		e.watch.answered()
	}
}

// result reads the answer to a request.
func result[T any](e *exchange, read func(*fields) T) (T, error) {
	var zero T
	if e.err != nil {
		return zero, e.err
	}
	v := read(&e.answer)
	if e.answer.bad {
		return zero, errBadAnswer
	}
	return v, nil
}
