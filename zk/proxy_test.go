package zk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
)

// Helpers that observe and alter ZooKeeper traffic. They are independent of package wire, which they help to test.

const (
	opGetData      = 4
	opSetData      = 5
	opSync         = 9
	opPing         = 11
	opGetChildren2 = 12
	opAddWatch     = 106
)

func packet(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// cutField splits b after its first length-prefixed field. It reports false if that field is incomplete.
func cutField(b []byte) (field, rest []byte, ok bool) {
	if len(b) < 4 || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-4) {
		return nil, b, false
	}
	end := 4 + binary.BigEndian.Uint32(b)
	return b[4:end], b[end:], true
}

// observePackets calls f for each packet on link. first marks a connect request or its reply.
func observePackets(link *faultlink.Link, f func(dir faultlink.Direction, first bool, body []byte)) {
	type stream struct {
		conn int
		dir  faultlink.Direction
	}
	partial, established := map[stream][]byte{}, map[stream]bool{}
	link.Observe(func(conn int, dir faultlink.Direction, data []byte) { // never called concurrently
		s := stream{conn, dir}
		body, rest, ok := cutField(append(partial[s], data...))
		for ; ok; body, rest, ok = cutField(rest) {
			f(dir, !established[s], body)
			established[s] = true
		}
		partial[s] = rest
	})
}

// A handshake is the reply to a connect request: protocol version, timeout, session ID and 16-byte password.
type handshake []byte

func (h handshake) sessionID() int64 { return int64(binary.BigEndian.Uint64(h[8:])) }

// expire ends a session by attaching to it on a second connection and closing it there. The caller must hold up the owner's
// requests meanwhile. If the owner reattached before the close, the server would leave its connection open and never reply.
func expire(t testing.TB, s *zkserver.Server, h handshake) {
	t.Helper()
	attach := packet(append(make([]byte, 12), h[4:36]...))    // protocol version and last zxid are 0
	end := packet([]byte{0, 0, 0, 1, 0xff, 0xff, 0xff, 0xf5}) // xid 1, closeSession
	require.NoError(t, retryUntilReply(testCtx(t), func() error {
		conn, err := net.Dial("tcp", s.Addrs()[0])
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(waitTimeout))
		_, _ = conn.Write(slices.Concat(attach, end)) // the read reports a failure
		reply, err := readPacketBody(conn)
		if err == nil && handshake(reply).sessionID() != 0 {
			_, err = readPacketBody(conn)
		}
		return err
	}))
}

func linkTo(t testing.TB, addr string) *faultlink.Link {
	t.Helper()
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	return link
}

// readPacketBody reads one packet. It rejects a four-letter command, which Dial sends when a server is slow.
func readPacketBody(conn io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > 1<<20 {
		return nil, errors.New("not a packet")
	}
	body := make([]byte, size)
	_, err := io.ReadFull(conn, body)
	return body, err
}

// startRewriteProxy starts a proxy that lets change modify each request before it is forwarded.
func startRewriteProxy(t *testing.T, server string, change func(request []byte)) (address string) {
	return startFaultProxy(t, server, func(request []byte) drivertest.Fault {
		change(request)
		return drivertest.Deliver
	})
}

// startFaultProxy is like startRewriteProxy, but closes the connection if handle returns a fault.
func startFaultProxy(t *testing.T, server string, handle func(request []byte) drivertest.Fault) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var conns sync.WaitGroup
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		conns.Wait()
	})
	forward := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", server)
		if err != nil {
			t.Error(err)
			return
		}
		// The connection ends only when the lost reply arrives. The server could discard the request if the client reconnected sooner.
		var lostXid atomic.Pointer[[]byte]
		replied := make(chan struct{})
		conns.Go(func() {
			defer close(replied)
			defer client.Close()
			for {
				reply, err := readPacketBody(upstream)
				if xid := lostXid.Load(); err != nil || xid != nil && bytes.HasPrefix(reply, *xid) {
					return
				}
				_, _ = client.Write(packet(reply)) // if the client has left, the other loop ends
			}
		})
		defer upstream.Close()
		for {
			request, err := readPacketBody(client)
			if err != nil {
				return
			}
			fault := handle(request)
			switch fault {
			case drivertest.LoseRequest:
				return
			case drivertest.LoseReply:
				lostXid.Store(new(request[:4]))
			case drivertest.Deliver:
			}
			if _, err := upstream.Write(packet(request)); err != nil {
				return
			}
			if fault == drivertest.LoseReply {
				<-replied
				return
			}
		}
	}
	conns.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { forward(client) })
		}
	})
	return listener.Addr().String()
}
