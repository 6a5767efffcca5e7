package wire

import (
	"encoding/binary"
	"errors"
	"net"
	"sync"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

// A Pipeline writes requests directly to a network connection of go-zookeeper, between the library's own requests.
//
// go-zookeeper reads the pipeline's replies too. It records their zxids, so it never reconnects to a server that is behind
// them, and then discards them.
type Pipeline struct {
	conn    net.Conn
	xids    *xidSequence
	clock   replyClock
	writeMu sync.Mutex // keeps packets whole and in the order of pending; acquired before mu

	mu       sync.Mutex
	ready    bool // go-zookeeper has sent its credentials
	closed   bool
	pending  []*batch
	watches  map[watchKey][]*watcher
	inFlight int // requests without a reply, including go-zookeeper's
	backlog  int // bytes written since inFlight was last 0
}

// maxInlineBacklog is how many bytes every operating system buffers for a connection without blocking the writer.
const maxInlineBacklog = 4 << 10

// A watchKey identifies a watch on the server, which has one table for watches on children and one for all others.
type watchKey struct {
	path     string
	children bool
}

// A watcher holds the callbacks of a request that sets a watch.
type watcher struct {
	key     watchKey
	onReply func(*Request)
	onFire  func(deleted bool)
}

// A batch is a group of requests that are sent in one write.
type batch struct {
	rest []*Request // requests without a reply
	done chan struct{}
}

func newPipeline(conn net.Conn, xids *xidSequence) *Pipeline {
	return &Pipeline{conn: conn, xids: xids, watches: map[watchKey][]*watcher{}}
}

// start makes the pipeline of a session's first connection ready. go-zookeeper has no credentials to resend on it.
func (p *Pipeline) start() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ready = true
}

func (p *Pipeline) usable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ready && !p.closed
}

// Send sends requests in one write, and returns a channel that is closed when each has a reply or has failed. Send
// never blocks: if the write could, it runs in a goroutine of group.
func (p *Pipeline) Send(group *lifetime.Group, requests ...*Request) <-chan struct{} {
	b := &batch{rest: requests, done: make(chan struct{})}
	if p.writeMu.TryLock() {
		defer p.writeMu.Unlock()
		if p.hasRoom(b) {
			p.write(b)
			return b.done
		}
	}
	if !group.Go(func() {
		p.writeMu.Lock()
		defer p.writeMu.Unlock()
		p.write(b)
	}) {
		b.fail(gozk.ErrClosing)
	}
	return b.done
}

func (p *Pipeline) hasRoom(b *batch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := p.backlog
	for _, r := range b.rest {
		size += len(r.body)
	}
	return size <= maxInlineBacklog
}

// write sends a batch. The caller must hold p.writeMu.
func (p *Pipeline) write(b *batch) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		b.fail(gozk.ErrConnectionClosed)
		return
	}
	var packets []byte
	for _, r := range b.rest {
		r.xid = p.xids.next()
		packets = append(packets, encodeRequest(r.xid, r.op, r.body)...)
	}
	p.pending = append(p.pending, b)
	p.inFlight += len(b.rest)
	p.clock.add(len(b.rest))
	p.backlog += len(packets)
	p.mu.Unlock()
	if _, err := p.conn.Write(packets); err != nil {
		_ = p.close() // go-zookeeper notices on its next read
	}
}

// forward writes one of go-zookeeper's requests. On each connection, go-zookeeper waits for the replies to its
// credentials before it sends anything else, so its first ordinary request makes the pipeline ready.
func (p *Pipeline) forward(xid, op int32, packet []byte) (int, error) {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	p.mu.Lock()
	if xid >= 0 && op != opSetAuth {
		p.ready = true
		p.xids.avoid(xid)
	}
	p.inFlight++
	p.clock.add(1)
	p.backlog += len(packet)
	p.mu.Unlock()
	return p.conn.Write(packet)
}

// handlePacket processes a reply or event of at least replyHeaderLen bytes. It may retain packet.
//
// It returns false if the server has skipped a reply, and the caller must then close the connection. A server does that when the
// session has moved to another server: it omits the reply to the rejected write, but may still send later ones.
func (p *Pipeline) handlePacket(packet []byte) (inOrder bool) {
	xid := int32(binary.BigEndian.Uint32(packet))
	p.mu.Lock()
	defer p.mu.Unlock()
	if xid == xidEvent {
		d := decoder{rest: packet[replyHeaderLen:]}
		p.handleEvent(d.event())
		return true
	}
	p.inFlight--
	p.clock.add(-1)
	if p.inFlight == 0 {
		p.backlog = 0
	}
	if len(p.pending) == 0 || p.pending[0].rest[0].xid != xid {
		return !p.xids.contains(xid)
	}
	b := p.pending[0]
	r := b.rest[0]
	r.reply = decoder{rest: packet[4:]}
	r.zxid = r.reply.int64()
	r.complete(Code(r.reply.int32()).libraryError())
	if w := r.watch; w != nil && (r.err == nil || r.op == opExists && errors.Is(r.err, gozk.ErrNoNode)) {
		p.watches[w.key] = append(p.watches[w.key], w)
	}
	if r.unwatch != nil {
		p.fire(*r.unwatch, false)
	}
	b.rest = b.rest[1:]
	if len(b.rest) == 0 {
		p.pending[0], p.pending = nil, p.pending[1:]
		close(b.done)
	}
	return true
}

// handleEvent fires the watches that an event has consumed on the server. The caller must hold p.mu.
func (p *Pipeline) handleEvent(kind gozk.EventType, path string) {
	deleted := kind == gozk.EventNodeDeleted
	if deleted || kind == gozk.EventNodeCreated || kind == gozk.EventNodeDataChanged {
		p.fire(watchKey{path: path}, deleted)
	}
	if deleted || kind == gozk.EventNodeChildrenChanged {
		p.fire(watchKey{path: path, children: true}, deleted)
	}
}

// fire fires and removes the watches with the given key. The caller must hold p.mu.
func (p *Pipeline) fire(key watchKey, deleted bool) {
	for _, w := range p.watches[key] {
		w.onFire(deleted)
	}
	delete(p.watches, key)
}

// close closes the connection and fires all watches. Requests without a reply fail, but may have been applied.
func (p *Pipeline) close() error {
	p.mu.Lock()
	for _, b := range p.pending {
		b.fail(gozk.ErrConnectionClosed)
	}
	for key := range p.watches {
		p.fire(key, false)
	}
	p.closed, p.pending = true, nil
	p.mu.Unlock()
	return p.conn.Close()
}

func (b *batch) fail(err error) {
	for _, r := range b.rest {
		r.complete(err)
	}
	close(b.done)
}

func (r *Request) complete(err error) {
	r.err = err
	if r.watch != nil {
		r.watch.onReply(r)
	}
}
