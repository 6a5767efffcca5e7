package wire

import (
	"encoding/binary"
	"fmt"
	"net"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

// A discardConn discards all writes.
type discardConn struct{ net.Conn }

func (discardConn) Write(b []byte) (int, error) { return len(b), nil }
func (discardConn) Close() error                { return nil }

func replyOf(xid int32, zxid uint64, code Code) []byte {
	return appendInt32(binary.BigEndian.AppendUint64(appendInt32(nil, xid), zxid), int32(code))
}

func eventOf(kind gozk.EventType, path string) []byte {
	return appendString(appendInt32(appendInt32(replyOf(xidEvent, 0, 0), int32(kind)), 3), path)
}

func TestPipelineMatchesRepliesToRequests(t *testing.T) {
	p := newPipeline(discardConn{}, new(xidSequence))
	forward := func(xid, op int32) {
		_, err := p.forward(xid, op, encodeRequest(xid, op, nil))
		require.NoError(t, err)
	}
	forward(6, opSetAuth)
	require.False(t, p.usable(), "the pipeline must wait for the credentials")
	forward(7, opSync)
	require.True(t, p.usable())

	first, second, third := Get("/a"), Get("/b"), Get("/c")
	done := p.Send(new(lifetime.Group), first, second, third)
	forward(8, opSync)
	require.True(t, p.handlePacket(replyOf(7, 40, 0)))
	require.True(t, p.handlePacket(replyOf(first.xid, 41, 0)))
	require.True(t, p.handlePacket(replyOf(xidPing, 41, 0)))
	require.True(t, p.handlePacket(replyOf(second.xid, 42, NoNode)))
	require.False(t, isClosed(done))
	require.NoError(t, p.close())
	require.True(t, isClosed(done))
	require.NoError(t, first.err)
	require.EqualValues(t, 41, first.zxid)
	require.ErrorIs(t, second.err, gozk.ErrNoNode)
	require.ErrorIs(t, third.err, gozk.ErrConnectionClosed)
	_, err := first.Node()
	require.ErrorIs(t, err, errBadReply, "the reply has no body")

	require.True(t, isClosed(p.Send(new(lifetime.Group), first)))
	require.ErrorIs(t, first.err, gozk.ErrConnectionClosed)
}

func TestPipelineFiresEachWatchOnce(t *testing.T) {
	p := newPipeline(discardConn{}, new(xidSequence))
	var fired []string
	for path, code := range map[string]Code{"/gone": 0, "/changed": 0, "/quiet": 0, "/absent": NoNode} {
		p.Send(new(lifetime.Group), Watch(path, func(Node, error) {}, func(deleted bool) {
			fired = append(fired, fmt.Sprint(path, " ", deleted))
		}))
		p.handlePacket(eventOf(gozk.EventNodeDataChanged, path)) // belongs to an earlier watch
		p.handlePacket(replyOf(p.xids.last, 1, code))
	}
	p.handlePacket(eventOf(gozk.EventNodeChildrenChanged, "/quiet"))
	p.handlePacket(eventOf(gozk.EventNodeDataChanged, "/changed"))
	p.handlePacket(eventOf(gozk.EventNodeDeleted, "/changed"))
	p.handlePacket(eventOf(gozk.EventNodeDeleted, "/gone"))
	require.NoError(t, p.close())
	require.Equal(t, []string{"/changed false", "/gone true", "/quiet false"}, fired)
}

// TestPipelineDoesNotBlock overfills the socket buffers of a server that never reads.
func TestPipelineDoesNotBlock(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, server.Close()) }()
	conn, err := net.Dial("tcp", server.Addr().String())
	require.NoError(t, err)
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	require.NoError(t, conn.(*net.TCPConn).SetWriteBuffer(16<<10))
	p, body := newPipeline(conn, new(xidSequence)), make([]byte, 2<<10)
	var writers lifetime.Group
	var all []<-chan struct{}
	for range 1000 {
		all = append(all, p.Send(&writers, &Request{body: body}))
	}
	require.False(t, isClosed(all[0]), "Send blocked until the write deadline")
	require.NoError(t, p.close())
	<-writers.Close()
	for _, done := range all {
		require.True(t, isClosed(done))
	}
}
