package zk

import (
	"encoding/binary"

	gozk "github.com/go-zookeeper/zk"
)

// How requests are written and answers are read, where that is not left to go-zookeeper. It has no calls for
// opMultiRead and opAddWatch, both since ZooKeeper 3.6.
const (
	opCreate       = int32(1)
	opDelete       = int32(2)
	opExists       = int32(3)
	opGetData      = int32(4)
	opSetData      = int32(5)
	opGetChildren  = int32(8)
	opSync         = int32(9)
	opPing         = int32(11)
	opGetChildren2 = int32(12)
	opMultiRead    = int32(22)
	opSetAuth      = int32(100)
	opAddWatch     = int32(106)

	recursively = 1 // the mode of a watch on all below a node, which stays when it has fired

	xidEvent = int32(-1)
	xidPing  = int32(-2)
	xidAuth  = int32(-4)

	noNode code = -101
	noAuth code = -102
)

// request is a whole packet.
func request(xid, op int32, body []byte) []byte {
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

// readRequest reads a node, or its children, and sets no watch.
func readRequest(op int32, path string) *exchange {
	return &exchange{op: op, body: append(appendString(nil, path), 0)}
}

func createRequest(path string, data []byte, flags int32, acl []gozk.ACL) *exchange {
	b := appendInt32(appendData(appendString(nil, path), data), int32(len(acl)))
	for _, a := range acl {
		b = appendString(appendString(appendInt32(b, a.Perms), a.Scheme), a.ID)
	}
	return &exchange{op: opCreate, body: appendInt32(b, flags)}
}

// fields are read from a packet one after the other. From the first that is cut short on they are zero.
type fields struct {
	rest []byte
	bad  bool
}

func (f *fields) take(n int) []byte {
	if f.bad = f.bad || n > len(f.rest); f.bad {
		return make([]byte, min(n, 8))
	}
	taken := f.rest[:n]
	f.rest = f.rest[n:]
	return taken
}

func (f *fields) int32() int32 { return int32(binary.BigEndian.Uint32(f.take(4))) }
func (f *fields) int64() int64 { return int64(binary.BigEndian.Uint64(f.take(8))) }

// bytes reads a length and so many bytes.
func (f *fields) bytes() []byte {
	n := f.int32()
	if n <= 0 { // -1 is for none
		return nil
	}
	if taken := f.take(int(n)); !f.bad {
		return taken
	}
	return nil
}

func (f *fields) stat() *gozk.Stat {
	return &gozk.Stat{
		Czxid: f.int64(), Mzxid: f.int64(), Ctime: f.int64(), Mtime: f.int64(),
		Version: f.int32(), Cversion: f.int32(), Aversion: f.int32(), EphemeralOwner: f.int64(),
		DataLength: f.int32(), NumChildren: f.int32(), Pzxid: f.int64(),
	}
}

func (f *fields) nothing() struct{} { return struct{}{} }
func (f *fields) string() string    { return string(f.bytes()) }
func (f *fields) node() node        { return node{f.bytes(), f.stat()} }
func (f *fields) listing() listing  { return listing{f.names(), f.stat()} }

func (f *fields) names() []string {
	n := max(int(f.int32()), 0)
	names := make([]string, 0, min(n, len(f.rest)/4))
	for len(names) < n && !f.bad {
		names = append(names, f.string())
	}
	return names
}

func (f *fields) event() (gozk.EventType, string) {
	kind, _, path := f.int32(), f.int32(), f.string()
	return gozk.EventType(kind), path
}
