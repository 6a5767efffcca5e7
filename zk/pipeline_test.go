package zk

import (
	"encoding/binary"
	"fmt"
	"net"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/internal/lifetime"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// A deafConn takes all that is written.
type deafConn struct{ net.Conn }

func (deafConn) Write(b []byte) (int, error) { return len(b), nil }
func (deafConn) Close() error                { return nil }

func answerOf(xid int32, zxid uint64, err code) []byte {
	return appendInt32(binary.BigEndian.AppendUint64(appendInt32(nil, xid), zxid), int32(err))
}

func eventOf(kind gozk.EventType, path string) []byte {
	return appendString(appendInt32(appendInt32(answerOf(xidEvent, 0, 0), int32(kind)), 3), path)
}

func TestPipelineAnswers(t *testing.T) {
	p := newPipeline(deafConn{})
	pass := func(xid, op int32) {
		_, err := p.pass(xid, op, request(xid, op, nil))
		require.NoError(t, err)
	}
	pass(6, opSetAuth)
	require.False(t, p.usable(), "while credentials are being presented")
	pass(7, opSync)
	require.True(t, p.usable())

	first, second, third := readRequest(opGetData, "/a"), readRequest(opGetData, "/b"), readRequest(opGetData, "/c")
	done, ours := p.send(new(lifetime.Group), first, second, third), p.xid
	pass(8, opSync)
	p.received(answerOf(7, 40, 0))
	p.received(answerOf(ours, 41, 0))
	p.received(answerOf(xidPing, 41, 0))
	p.received(answerOf(ours, 42, noNode))
	require.False(t, isClosed(done))
	require.NoError(t, p.close())
	require.True(t, isClosed(done))
	require.NoError(t, first.err)
	require.EqualValues(t, 41, first.zxid)
	require.ErrorIs(t, second.err, gozk.ErrNoNode)
	require.ErrorIs(t, third.err, gozk.ErrConnectionClosed)
	_, err := result(first, (*fields).node)
	require.ErrorIs(t, err, errBadAnswer, "it has no node in it")

	require.True(t, isClosed(p.send(new(lifetime.Group), first)))
	require.ErrorIs(t, first.err, gozk.ErrConnectionClosed)
}

func TestPipelineWatches(t *testing.T) {
	p := newPipeline(deafConn{})
	var fired []string
	for path, err := range map[string]code{"/gone": 0, "/changed": 0, "/quiet": 0, "/absent": noNode} {
		p.send(new(lifetime.Group), &exchange{watch: &dataWatch{path, func() {}, func(deleted bool) {
			fired = append(fired, fmt.Sprint(path, " ", deleted))
		}}})
		p.received(eventOf(gozk.EventNodeDataChanged, path)) // of an earlier watch
		p.received(answerOf(p.xid, 1, err))
	}
	p.received(eventOf(gozk.EventNodeChildrenChanged, "/quiet"))
	p.received(eventOf(gozk.EventNodeDataChanged, "/changed"))
	p.received(eventOf(gozk.EventNodeDeleted, "/changed"))
	p.received(eventOf(gozk.EventNodeDeleted, "/gone"))
	require.NoError(t, p.close())
	require.Equal(t, []string{"/changed false", "/gone true", "/quiet false"}, fired)
}

// TestPipelineDoesNotBlock sends far more than the system takes to a server that reads nothing.
func TestPipelineDoesNotBlock(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, server.Close()) }()
	conn, err := net.Dial("tcp", server.Addr().String())
	require.NoError(t, err)
	require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	require.NoError(t, conn.(*net.TCPConn).SetWriteBuffer(16<<10))
	p, body := newPipeline(conn), make([]byte, 2<<10)
	var writers lifetime.Group
	var all []<-chan struct{}
	for range 1000 {
		all = append(all, p.send(&writers, &exchange{body: body}))
	}
	require.False(t, isClosed(all[0]), "a write has waited for the deadline")
	require.NoError(t, p.close())
	<-writers.Close()
	for _, done := range all {
		require.True(t, isClosed(done))
	}
}

// testRevisionIsCzxid enters one queue concurrently from several sessions. Each entry's revision must be its node's
// czxid, which is what other clients see.
func testRevisionIsCzxid(t *testing.T, s *zkserver.Server) {
	admin, root := connectTo(t, s), rootFor(t)
	q := lockQueue("job")
	var all errgroup.Group
	for range 8 {
		sess := newSession(t, s, root, 20*time.Second)
		all.Go(func() error {
			for range 20 {
				own, _, err := sess.Enter(testCtx(t), q, nil)
				if err != nil {
					return err
				}
				_, stat, err := admin.Exists(own.Handle.(*ownNode).path)
				if err != nil || uint64(stat.Czxid) != own.Revision {
					return fmt.Errorf("revision %d, node %+v, %w", own.Revision, stat, err)
				}
				if err := sess.Leave(testCtx(t), own); err != nil {
					return err
				}
			}
			return nil
		})
	}
	require.NoError(t, all.Wait())
}
