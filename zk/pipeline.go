package zk

import (
	"context"
	"encoding/binary"
	"maps"
	"sync"
	"sync/atomic"
)

// The server carries out the requests of one connection in the order in which
// they were sent. So the listing that tells where a new node stands need not wait
// for the answer to the request that makes it: it only has to be sent after it.
// The library doesn't promise an order between calls, but our own connections
// see what is sent. This saves one round trip of every Enter.
//
// They see the answers too. The one to the creation has the zxid of that, which the library keeps to itself: the node
// need not be read for it.

// An earlyList is one that was asked for together with the creation of a node.
type earlyList struct {
	node *seenCreation
	done chan struct{} // closed when ok and list are set
	ok   bool
	list listing
}

// listEarly lists the queue right after the request to create the path,
// unless answered is closed before that is sent. It returns nil where it can't.
func (s *session) listEarly(ctx context.Context, dir, path string, answered <-chan struct{}) *earlyList {
	d := s.zk.conn.dialer
	if d == nil {
		return nil
	}
	node, forget := d.creations.expect(path)
	e := &earlyList{node: node, done: make(chan struct{})}
	if !s.zk.conn.calls.Go(func() {
		defer close(e.done)
		defer forget()
		select {
		case <-node.sent:
		case <-answered: // as it was not sent, or because it was answered so soon
		case <-ctx.Done():
		}
		if isClosed(node.sent) {
			var err error
			e.list.names, e.list.stat, err = s.zk.conn.lib.Children(dir)
			e.ok = err == nil
		}
	}) {
		forget()
		return nil
	}
	return e
}

// queue is what the listing says of the queue, if it saw the own node and the
// numbers tell the order. If not, the queue has to be listed again: the two
// requests were sent on different connections, or the node is gone.
func (e *earlyList) queue(ctx context.Context, own string) ([]contender, listing, bool) {
	if e == nil {
		return nil, listing{}, false
	}
	select {
	case <-e.done:
	case <-ctx.Done():
		return nil, listing{}, false
	}
	queue := contenders(e.list.names, false)
	return queue, e.list, e.ok && find(queue, own) >= 0 && !ambiguous(queue)
}

// czxid is that of the node once the request to make it was answered, or 0 if it is not known.
func (e *earlyList) czxid() uint64 {
	if e == nil {
		return 0
	}
	return uint64(e.node.zxid.Load())
}

const opCreate = int32(1)

// A seenCreation is what the connection sees of a request to make a node.
type seenCreation struct {
	sent chan struct{} // closed when it is being sent: what is asked for then goes after it
	zxid atomic.Int64  // of the answer
}

// creations are those that somebody waits for.
type creations struct {
	mu      sync.Mutex
	unsent  map[string]*seenCreation // by path
	pending map[int32]*seenCreation  // by xid
}

// expect returns the request to create a path that is about to be sent. forget is to be called when that does not
// matter any more.
func (c *creations) expect(path string) (node *seenCreation, forget func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unsent == nil {
		c.unsent, c.pending = map[string]*seenCreation{}, map[int32]*seenCreation{}
	}
	node = &seenCreation{sent: make(chan struct{})}
	c.unsent[path] = node
	return node, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.unsent, path)
		maps.DeleteFunc(c.pending, func(_ int32, n *seenCreation) bool { return n == node })
	}
}

// sending looks at a packet: its length, xid and operation, and for the creation of a node
// the length of the path and the path.
func (c *creations) sending(packet []byte) {
	const head = 16
	if len(packet) < head || int32(binary.BigEndian.Uint32(packet[8:])) != opCreate {
		return
	}
	size := int64(binary.BigEndian.Uint32(packet[12:]))
	if size > int64(len(packet)-head) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	path := string(packet[head : head+int(size)])
	if node := c.unsent[path]; node != nil {
		delete(c.unsent, path)
		c.pending[int32(binary.BigEndian.Uint32(packet[4:]))] = node
		close(node.sent)
	}
}

// answered looks at an answer: its xid, the zxid as of which it is, and the error, which is 0 for none. A server answers
// a write as of that very write.
func (c *creations) answered(packet []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	xid := int32(binary.BigEndian.Uint32(packet))
	node := c.pending[xid]
	if node == nil {
		return
	}
	delete(c.pending, xid)
	if binary.BigEndian.Uint32(packet[12:]) == 0 {
		node.zxid.Store(int64(binary.BigEndian.Uint64(packet[4:])))
	}
}
