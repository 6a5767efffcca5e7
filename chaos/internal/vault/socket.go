package vault

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"sync"
)

// A Server makes a [Vault] available to other processes.
type Server struct {
	Vault
	listener net.Listener
	wg       sync.WaitGroup

	mu     sync.Mutex
	conns  map[net.Conn]struct{}
	closed bool
}

// Serve starts a server that accepts connections from listener. The server takes ownership of the listener.
func Serve(listener net.Listener) *Server {
	s := &Server{listener: listener, conns: map[net.Conn]struct{}{}}
	s.wg.Go(s.accept)
	return s
}

func (s *Server) accept() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		s.conns[conn] = struct{}{}
		closed := s.closed
		s.mu.Unlock()
		if closed {
			_ = conn.Close()
			return
		}
		s.wg.Go(func() {
			_ = s.serveConn(conn) // returns when the worker exits or disconnects
			_ = conn.Close()
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.conns, conn)
		})
	}
}

func (s *Server) serveConn(conn io.ReadWriter) error {
	requests, replies := json.NewDecoder(bufio.NewReader(conn)), json.NewEncoder(conn)
	for {
		var r Request
		if err := requests.Decode(&r); err != nil {
			return err
		}
		if err := replies.Encode(s.Do(r)); err != nil {
			return err
		}
	}
}

// Close closes the listener and all connections, and waits for their handlers to return.
func (s *Server) Close() {
	_ = s.listener.Close()
	s.mu.Lock()
	s.closed = true
	for conn := range s.conns {
		_ = conn.Close()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

// A Conn is a connection to a [Server]. It is safe for concurrent use.
type Conn struct {
	mu   sync.Mutex
	conn net.Conn
	in   *json.Decoder
	out  *json.Encoder
}

// Dial connects to the server at a Unix socket.
func Dial(socket string) (*Conn, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	return &Conn{conn: conn, in: json.NewDecoder(bufio.NewReader(conn)), out: json.NewEncoder(conn)}, nil
}

// RoundTrip sends a request and waits for its reply.
func (c *Conn) RoundTrip(r Request) (reply Reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err = c.out.Encode(r); err == nil {
		err = c.in.Decode(&reply)
	}
	return reply, err
}

// Close closes the connection.
func (c *Conn) Close() error { return c.conn.Close() }
