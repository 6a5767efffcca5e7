package delivery

import (
	"bufio"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A Protocol returns a function that splits what one client connection sends into frames.
type Protocol func(client *bufio.Reader) (next func() (Frame, error))

// A Frame is a unit of a client's traffic: a request, which the server answers once it has processed
// it, or other traffic, which bypasses the gate.
type Frame struct {
	data  []byte
	name  string // the request's name; empty for other traffic
	write bool
	setup bool // later requests may depend on this traffic, such as a login or a prepared statement
}

// TCPProxy starts a proxy that passes each request through the gate, and returns its address. The proxy
// stops when the test ends.
//
// It delivers a late or duplicated request over a connection of its own, on which it first repeats the
// client's setup. The server must therefore require neither TLS nor a password challenge.
func TCPProxy(t testing.TB, gate *Gate, protocol Protocol, server string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &tcpProxy{t: t, gate: gate, protocol: protocol, server: server}
	p.wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.wg.Go(func() { p.serve(ctx, client) })
		}
	})
	t.Cleanup(func() {
		stop()
		_ = listener.Close() // unblocks Accept
		p.wg.Wait()
	})
	return listener.Addr().String()
}

type tcpProxy struct {
	t        testing.TB
	gate     *Gate
	protocol Protocol
	server   string
	wg       sync.WaitGroup
}

// serve relays one connection until either side closes it, the gate cuts it, or the context is canceled.
func (p *tcpProxy) serve(ctx context.Context, client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies := &replyRelay{client: client, arrived: make(chan struct{}, 1)}
	p.wg.Go(func() {
		defer cancel()
		_, _ = io.Copy(replies, server) // returns when either connection closes
	})
	frames := make(chan Frame)
	p.wg.Go(func() { // reads ahead, so that a stalled request ends when its client hangs up
		defer cancel()
		for next := p.protocol(bufio.NewReader(client)); ; {
			f, err := next()
			if err != nil {
				return
			}
			select {
			case frames <- f:
			case <-ctx.Done():
				return
			}
		}
	})
	for setup := []byte(nil); ; {
		select {
		case <-ctx.Done():
			return
		case f := <-frames:
			if f.name == "" {
				_, err = server.Write(f.data)
			} else {
				err = p.pass(ctx, f, setup, server, replies)
			}
			if err != nil {
				return
			}
			if f.setup {
				setup = append(setup, f.data...)
			}
		}
	}
}

// pass presents a request to the gate. An error means that the connection must be closed.
func (p *tcpProxy) pass(ctx context.Context, f Frame, setup []byte, server net.Conn, replies *replyRelay) error {
	return p.gate.Pass(ctx, Request{
		Name: f.name, Write: f.write,
		Replay: func() { p.replay(slices.Concat(setup, f.data)) },
		Send: func(fault Fault) {
			replies.expect(fault == ReplyLost)
			if _, err := server.Write(f.data); err != nil {
				return // the reply relay also fails, and closes the connection
			}
			select {
			case <-replies.arrived:
			case <-ctx.Done():
			}
		},
	})
}

// replay sends traffic over a new connection. The server closes the connection after it has
// processed all of it.
func (p *tcpProxy) replay(traffic []byte) {
	conn, err := net.Dial("tcp", p.server)
	if err != nil {
		p.t.Errorf("replay a request: %v", err)
		return
	}
	defer conn.Close()
	if err = conn.SetDeadline(time.Now().Add(testwait.Timeout)); err == nil {
		_, err = conn.Write(traffic)
	}
	if err == nil {
		err = conn.(*net.TCPConn).CloseWrite()
	}
	if err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	if err != nil {
		p.t.Errorf("replay a request: %v", err)
	}
}

// A replyRelay forwards what the server sends, and signals its arrival.
type replyRelay struct {
	client  net.Conn
	arrived chan struct{}
	discard atomic.Bool
}

// expect prepares for the reply to the next request.
func (r *replyRelay) expect(discard bool) {
	select {
	case <-r.arrived:
	default:
	}
	r.discard.Store(discard)
}

func (r *replyRelay) Write(data []byte) (int, error) {
	discard := r.discard.Load()
	select {
	case r.arrived <- struct{}{}:
	default:
	}
	if discard {
		return len(data), nil
	}
	return r.client.Write(data)
}
