//go:build linux

// Package vault provides the resources that the locks in a chaos run protect: registers outside the cluster.
//
// A register remembers the highest fencing token of any read or write, and rejects lower tokens. Each register
// has an unfenced twin that accepts every write, which shows how many updates would be lost without fencing.
package vault

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A Request is a read or write of a register.
type Request struct {
	Name  string `json:"name"`
	Write bool   `json:"write,omitempty"` // false for a read
	Token uint64 `json:"token"`
	Value int64  `json:"value,omitempty"`
	By    string `json:"by"` // the requesting process
}

// A Reply is the response to a [Request].
type Reply struct {
	Value    int64 `json:"value"`
	Rejected bool  `json:"refused,omitempty"`
}

// A Register is the state of one register and of its twin.
type Register struct {
	Token  uint64
	Value  int64
	Writes int // accepted writes

	Late int   // writes that were rejected because of a stale token
	Twin int64 // the value of the unfenced twin
	Lost int   // updates that the twin lost because a late write overwrote them
}

// A Server stores registers.
type Server struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu        sync.Mutex
	registers map[string]*Register
	conns     map[net.Conn]struct{}
	closed    bool
}

// Serve starts a server that accepts connections from listener. The server takes ownership of the listener.
func Serve(listener net.Listener) *Server {
	s := &Server{listener: listener, registers: map[string]*Register{}, conns: map[net.Conn]struct{}{}}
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
		if err := replies.Encode(s.do(r)); err != nil {
			return err
		}
	}
}

func (s *Server) do(r Request) Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	reg := s.registers[r.Name]
	if reg == nil {
		reg = &Register{}
		s.registers[r.Name] = reg
	}
	stale := r.Token < reg.Token
	if r.Write {
		if stale {
			reg.Late++
		}
		if r.Value <= reg.Twin {
			reg.Lost++
		}
		reg.Twin = r.Value
	}
	if stale {
		return Reply{Rejected: true}
	}
	reg.Token = r.Token
	if r.Write {
		reg.Value = r.Value
		reg.Writes++
	}
	return Reply{Value: reg.Value}
}

// Registers returns a copy of every register, by name.
func (s *Server) Registers() map[string]Register {
	s.mu.Lock()
	defer s.mu.Unlock()
	registers := map[string]Register{}
	for name, r := range s.registers {
		registers[name] = *r
	}
	return registers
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

// A Client is one process's connection to a [Server]. It is safe for concurrent use.
type Client struct {
	mu      sync.Mutex
	conn    net.Conn
	in      *json.Decoder
	out     *json.Encoder
	by      string
	history *history.Log
}

// Dial connects to the server at a Unix socket, as the process named by. The client records every access in log.
func Dial(socket, by string, log *history.Log) (*Client, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	return &Client{conn: conn, in: json.NewDecoder(bufio.NewReader(conn)), out: json.NewEncoder(conn), by: by, history: log}, nil
}

// ErrStaleToken means that the register has already seen a higher fencing token.
var ErrStaleToken = errors.New(history.StaleToken)

// Open reads a register with a fencing token, on behalf of operation op.
func (c *Client) Open(op history.Event, name string, token uint64) (int64, error) {
	return c.access(op, history.Opening, history.Opened, Request{Name: name, Token: token})
}

// Write writes a register with a fencing token, on behalf of operation op.
func (c *Client) Write(op history.Event, name string, token uint64, value int64) error {
	_, err := c.access(op, history.Writing, history.Wrote, Request{Name: name, Token: token, Value: value, Write: true})
	return err
}

func (c *Client) access(op history.Event, before, after history.EventType, r Request) (int64, error) {
	r.By = c.by
	e := history.Event{Loop: op.Loop, Op: op.Op, Kind: history.Register, Name: r.Name, Token: r.Token, Value: r.Value, Type: before}
	c.history.Add(e)
	reply, err := c.roundTrip(r)
	switch {
	case err == nil && reply.Rejected:
		err = ErrStaleToken
	case err == nil:
		e.Value = reply.Value
	}
	if err != nil {
		e.Err = err.Error()
	}
	e.Type = after
	c.history.Add(e)
	return reply.Value, err
}

func (c *Client) roundTrip(r Request) (reply Reply, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err = c.out.Encode(r); err == nil {
		err = c.in.Decode(&reply)
	}
	return reply, err
}

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }
