package wire

import (
	"encoding/binary"

	gozk "github.com/go-zookeeper/zk"
)

// Opcodes, watch modes and reserved xids.
const (
	opCreate        = int32(1)
	opDelete        = int32(2)
	opExists        = int32(3)
	opGetData       = int32(4)
	opSetData       = int32(5)
	opGetChildren   = int32(8)
	opSync          = int32(9)
	opCheck         = int32(13)
	opPing          = int32(11)
	opGetChildren2  = int32(12)
	opRemoveWatches = int32(18)
	opMultiRead     = int32(22)
	opSetAuth       = int32(100)
	opSASL          = int32(102)
	opAddWatch      = int32(106)
	opWhoAmI        = int32(107)
	opCloseSession  = int32(-11)

	watchPersistentRecursive = 1
	watcherChildren          = 1
	watcherData              = 2 // includes the watch of an exists request

	xidEvent = int32(-1)
	xidPing  = int32(-2)
	xidAuth  = int32(-4)
)

// A Node is a node's data and stat.
type Node struct {
	Data []byte
	Stat *gozk.Stat
}

// A Listing is a node's children and stat.
type Listing struct {
	Names []string
	Stat  *gozk.Stat
}

// A Request is one request for a [Pipeline]. Its methods return the reply. Call only one of those that decode it, once,
// after the channel from [Pipeline.Send] is closed.
type Request struct {
	op      int32
	body    []byte
	watch   *watcher  // nil unless the request sets a watch
	unwatch *watchKey // nil unless the request removes a watch

	xid   int32
	zxid  int64
	reply decoder
	err   error // as go-zookeeper would return it
}

// Create returns a request that creates a node. Its result is [Request.Path].
func Create(path string, data []byte, flags int32, acl []gozk.ACL) *Request {
	b := appendInt32(appendData(appendString(nil, path), data), int32(len(acl)))
	for _, a := range acl {
		b = appendString(appendString(appendInt32(b, a.Perms), a.Scheme), a.ID)
	}
	return &Request{op: opCreate, body: appendInt32(b, flags)}
}

// Delete returns a request that deletes a node. Its result is [Request.Empty].
func Delete(path string, version int32) *Request {
	return &Request{op: opDelete, body: appendInt32(appendString(nil, path), version)}
}

// Set returns a request that writes a node's data. Its result is [Request.Stat].
func Set(path string, data []byte, version int32) *Request {
	return &Request{op: opSetData, body: appendInt32(appendData(appendString(nil, path), data), version)}
}

// Sync returns a sync request. Its result is [Request.Path].
func Sync(path string) *Request { return &Request{op: opSync, body: appendString(nil, path)} }

// Children returns a request that lists a node's children. Its result is [Request.Listing].
func Children(path string) *Request {
	return &Request{op: opGetChildren2, body: append(appendString(nil, path), 0)} // no watch
}

// Exists returns a request for a node's stat. Its result is [Request.Stat].
func Exists(path string) *Request {
	return &Request{op: opExists, body: append(appendString(nil, path), 0)} // no watch
}

// Get returns a request that reads a node. Its result is [Request.Node].
func Get(path string) *Request {
	return &Request{op: opGetData, body: append(appendString(nil, path), 0)} // no watch
}

// Watch returns a request that reads a node and watches its data. onReply receives the result. If the server set the
// watch, onFire is called later, when the node is written or deleted or the connection closes. Callbacks run in the
// order of the server's packets, and must neither block nor use the pipeline.
func Watch(path string, onReply func(Node, error), onFire func(deleted bool)) *Request {
	return watchRequest(opGetData, path, func(r *Request) { onReply(r.Node()) }, onFire)
}

// WatchChildren is like [Watch], but lists the node. The watch fires when a child is added or deleted, or the node is deleted.
func WatchChildren(path string, onReply func(Listing, error), onFire func(deleted bool)) *Request {
	return watchRequest(opGetChildren2, path, func(r *Request) { onReply(r.Listing()) }, onFire)
}

// WatchExists is like [Watch], but also sets the watch if the result is gozk.ErrNoNode. It then fires when the node is created.
func WatchExists(path string, onReply func(*gozk.Stat, error), onFire func(deleted bool)) *Request {
	return watchRequest(opExists, path, func(r *Request) { onReply(r.Stat()) }, onFire)
}

func watchRequest(op int32, path string, onReply func(*Request), onFire func(deleted bool)) *Request {
	key := watchKey{path: path, children: op == opGetChildren2}
	return &Request{op: op, body: append(appendString(nil, path), 1), watch: &watcher{key, onReply, onFire}}
}

// Unwatch returns a request that removes the connection's watches on a node's children, or otherwise on its data and
// existence. The reply fires those watches, including any that an overtaking request has set in the meantime.
func Unwatch(path string, children bool) *Request {
	kind := int32(watcherData)
	if children {
		kind = watcherChildren
	}
	return &Request{op: opRemoveWatches, body: appendInt32(appendString(nil, path), kind), unwatch: &watchKey{path, children}}
}

// WhoAmI returns a request for the connection's identities. Its result is [Request.SASLID].
func WhoAmI() *Request { return &Request{op: opWhoAmI} }

// SASLID decodes a list of identities, and returns the one of the sasl scheme, or "".
func (r *Request) SASLID() (string, error) {
	return decode(r, func(d *decoder) string {
		for n := d.int32(); n > 0 && !d.short; n-- {
			if scheme, id := d.string(), d.string(); scheme == "sasl" {
				return id
			}
		}
		return ""
	})
}

// Zxid returns the zxid of the reply. For a write, it is the zxid of that write.
func (r *Request) Zxid() int64 { return r.zxid }

// Path decodes a reply that is a path.
func (r *Request) Path() (string, error) { return decode(r, (*decoder).string) }

// Stat decodes a reply that is a stat.
func (r *Request) Stat() (*gozk.Stat, error) { return decode(r, (*decoder).stat) }

// Node decodes a reply that is a node.
func (r *Request) Node() (Node, error) { return decode(r, (*decoder).node) }

// Listing decodes a reply that is a listing.
func (r *Request) Listing() (Listing, error) { return decode(r, (*decoder).listing) }

// Empty decodes a reply that has no body.
func (r *Request) Empty() (struct{}, error) { return struct{}{}, r.err }

func decode[T any](r *Request, read func(*decoder) T) (T, error) {
	var zero T
	if r.err != nil {
		return zero, r.err
	}
	v := read(&r.reply)
	if r.reply.short {
		return zero, errBadReply
	}
	return v, nil
}

// encodeRequest returns a request as a packet.
func encodeRequest(xid, op int32, body []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 12+len(body)), uint32(8+len(body)))
	b = binary.BigEndian.AppendUint32(b, uint32(xid))
	b = binary.BigEndian.AppendUint32(b, uint32(op))
	return append(b, body...)
}

func appendString(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

func appendInt32(b []byte, n int32) []byte { return binary.BigEndian.AppendUint32(b, uint32(n)) }

func appendData(b, data []byte) []byte {
	if data == nil {
		return appendInt32(b, -1)
	}
	return append(appendInt32(b, int32(len(data))), data...)
}

// A decoder reads consecutive fields from a packet. Once a field is truncated, it sets short and returns zero values.
type decoder struct {
	rest  []byte
	short bool
}

func (d *decoder) take(n int) []byte {
	d.short = d.short || n > len(d.rest)
	if d.short {
		return make([]byte, min(n, 8))
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) int32() int32 { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *decoder) int64() int64 { return int64(binary.BigEndian.Uint64(d.take(8))) }

// bytes reads a length-prefixed field.
func (d *decoder) bytes() []byte {
	n := d.int32()
	if n <= 0 { // -1 encodes nil
		return nil
	}
	if taken := d.take(int(n)); !d.short {
		return taken
	}
	return nil
}

func (d *decoder) stat() *gozk.Stat {
	return &gozk.Stat{
		Czxid: d.int64(), Mzxid: d.int64(), Ctime: d.int64(), Mtime: d.int64(),
		Version: d.int32(), Cversion: d.int32(), Aversion: d.int32(), EphemeralOwner: d.int64(),
		DataLength: d.int32(), NumChildren: d.int32(), Pzxid: d.int64(),
	}
}

func (d *decoder) string() string   { return string(d.bytes()) }
func (d *decoder) node() Node       { return Node{d.bytes(), d.stat()} }
func (d *decoder) listing() Listing { return Listing{d.names(), d.stat()} }

func (d *decoder) names() []string {
	n := max(int(d.int32()), 0)
	names := make([]string, 0, min(n, len(d.rest)/4))
	for len(names) < n && !d.short {
		names = append(names, d.string())
	}
	return names
}

func (d *decoder) event() (gozk.EventType, string) {
	kind, _, path := d.int32(), d.int32(), d.string()
	return gozk.EventType(kind), path
}
