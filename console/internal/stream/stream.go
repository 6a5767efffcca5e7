// Package stream sends live updates to browsers over WebSockets. The documentation of package console specifies the
// protocol.
//
// Each connection has a [Feed], which is a cursor into the user's ui.Pages (feed.go). The connection loops: it gets
// what the browser lacks from the feed, sends it, and waits until the feed signals a change (conn.run in this file).
// There is no queue, so a slow browser skips intermediate states.
package stream

import (
	"context"
	"crypto/fips140"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/gorilla/websocket"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
)

const (
	// MinCompressed is the size in bytes from which compression is worthwhile. Less fits into one packet anyway.
	MinCompressed = 1400

	maxIdleRead  = 1 << 10  // bytes that are read from a client that may not send queries
	socketBuffer = 64 << 10 // bytes that the kernel buffers per connection
	writeBuffer  = 16 << 10 // bytes per system call
	writeChunk   = 64 << 10 // bytes per write deadline
)

// ErrUnavailable is returned by [Server.Serve] if the server is full or closed.
var ErrUnavailable = errors.New("the stream accepts no more clients")

// Timing holds the intervals and timeouts of a connection.
type Timing struct {
	Frame     time.Duration // the minimum interval between updates
	Heartbeat time.Duration // the interval between pings, and between beat messages
	Pong      time.Duration // how long a client may take to answer a ping
	Write     time.Duration // how long a client may take to accept a chunk of a message
	// Reauthenticate is the maximum age of an authenticated connection. Only the proxy knows whether a user has left a
	// group, so the browser has to connect through it again.
	Reauthenticate time.Duration
}

// A Client describes a connection that [Server.Serve] is to accept.
type Client struct {
	Feed        Feed
	LargeUpdate bool // the updates may be very large, so they are sent a tenth as often
	// Allowed reports whether the user may still see what the feed contains. It is nil if authentication is disabled.
	Allowed func() bool
}

// A Server serves the connections to the update stream.
type Server struct {
	Timing Timing // must not be changed while clients are connecting

	maxClients    int
	assetsVersion string
	buffers       sync.Pool // write buffers, so that idle connections hold none

	serving lifetime.Group

	mu      sync.Mutex
	clients int
}

// NewServer returns a server that announces the given version of the static files to its clients.
func NewServer(maxClients int, assets string) *Server {
	return &Server{maxClients: maxClients, assetsVersion: assets, Timing: Timing{
		Frame: 100 * time.Millisecond, Heartbeat: 5 * time.Second, Pong: 15 * time.Second, Write: 10 * time.Second,
		Reauthenticate: 5 * time.Minute,
	}}
}

// Clients returns the number of connections, and whether the server is closed.
func (s *Server) Clients() (n int, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients, s.serving.Closed()
}

// Close rejects new connections. Existing connections end when their models are closed.
func (s *Server) Close() { s.serving.Close() }

// Wait waits for all connections of a closed server to end.
func (s *Server) Wait() { <-s.serving.Close() }

func (s *Server) admit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients >= s.maxClients || !s.serving.Begin() {
		return false
	}
	s.clients++
	return true
}

func (s *Server) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients--
	s.serving.End()
}

// Serve upgrades a request, whose origin the caller has checked, and sends updates until the connection ends. It writes
// a response unless it returns an error.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, client Client) error {
	if !s.admit() {
		return ErrUnavailable
	}
	defer s.release()
	c := &conn{Client: client, model: client.Feed.model(), timing: s.Timing}
	if client.LargeUpdate {
		c.timing.Frame *= 10
	}
	upgrader := websocket.Upgrader{
		HandshakeTimeout: c.timing.Write, EnableCompression: true, WriteBufferSize: writeBuffer, WriteBufferPool: &s.buffers,
		CheckOrigin: func(*http.Request) bool { return true },
	}
	var err error
	fips140.WithoutEnforcement(func() { c.ws, err = upgrader.Upgrade(w, r, nil) }) // the handshake's SHA-1 protects nothing
	if err != nil {
		return nil // Upgrade has responded
	}
	if tcp, ok := c.ws.NetConn().(*net.TCPConn); ok {
		_ = tcp.SetWriteBuffer(socketBuffer) // otherwise, pings would queue behind megabytes of data
	}
	c.serve(s.assetsVersion)
	return nil
}

// A conn is one connection to the stream.
type conn struct {
	Client
	model  *live.Model
	timing Timing
	ws     *websocket.Conn

	queries  chan Query // holds the latest unanswered query; nil unless the feed is a WindowFeed
	answered bool       // the last update answered a query
}

// serve runs the connection until either side ends it.
func (c *conn) serve(assets string) {
	ctx, cancel := context.WithCancel(c.model.Context())
	if c.Allowed != nil {
		defer time.AfterFunc(c.timing.Reauthenticate, cancel).Stop()
	}
	if window, ok := c.Feed.(*WindowFeed); ok {
		c.queries = make(chan Query, 1)
		defer window.Close()
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		<-ctx.Done()
		c.close()
	})
	wg.Go(func() {
		defer cancel()
		c.read()
	})
	wg.Go(func() {
		defer cancel()
		c.ping(ctx)
	})
	c.run(ctx, assets)
	cancel()
	wg.Wait()
}

// run sends a hello, then what the client lacks (or a beat if it lacks nothing), and then each change.
func (c *conn) run(ctx context.Context, assets string) {
	err := c.send(&Update{header: header{
		Type: "hello", Epoch: c.model.Epoch, Revision: c.Feed.revision(), Now: c.model.Now().UnixMilli(), Assets: assets,
	}})
	heartbeat := time.NewTicker(c.timing.Heartbeat)
	defer heartbeat.Stop()
	for first := true; err == nil; first = false {
		update, changed := c.Feed.Next()
		switch {
		case update != nil && !c.allowed():
			return
		case update != nil:
			err = c.send(update)
		case first:
			err = c.beat()
		}
		if err == nil {
			err = c.wait(ctx, changed, heartbeat.C)
		}
	}
}

// wait returns when the feed may have an update: after a change, at most once per frame, or after a query, at most five
// times per frame.
func (c *conn) wait(ctx context.Context, changed ui.Signals, heartbeat <-chan time.Time) error {
	frame, queryDelay := time.NewTimer(c.timing.Frame), time.NewTimer(c.timing.Frame/5)
	defer frame.Stop()
	defer queryDelay.Stop()
	var enabled ui.Signals
	var queries <-chan Query
	if !c.answered { // after an answer, other clients get the model first, however long the answer took
		queries = c.queries
	}
	c.answered = false
	for {
		select {
		case <-frame.C:
			enabled = changed
		case <-queryDelay.C:
			queries = c.queries
		case <-enabled.Model:
			return nil
		case <-enabled.Parts:
			return nil
		case <-enabled.Poll:
			return nil
		case q := <-queries:
			c.answered = true
			c.Feed.(*WindowFeed).SetQuery(q)
			return nil
		case <-heartbeat:
			if err := c.beat(); err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *conn) allowed() bool { return c.Allowed == nil || c.Allowed() }

func (c *conn) beat() error {
	return c.send(&Update{header: header{Type: "beat", Revision: c.Feed.revision(), Now: c.model.Now().UnixMilli()}})
}

// close closes the connection, which also interrupts a blocked read or write.
func (c *conn) close() {
	message := websocket.FormatCloseMessage(websocket.CloseGoingAway, "")
	_ = c.ws.WriteControl(websocket.CloseMessage, message, time.Now().Add(250*time.Millisecond)) // best effort
	_ = c.ws.Close()
}

// read receives pongs and queries. Any other message ends the connection, because the socket accepts no commands.
func (c *conn) read() {
	c.ws.SetReadLimit(maxIdleRead)
	if c.queries != nil {
		c.ws.SetReadLimit(maxQueryBytes)
	}
	extend := func(string) error { return c.ws.SetReadDeadline(time.Now().Add(c.timing.Pong)) }
	c.ws.SetPongHandler(extend)
	_ = extend("") // if this fails, so does the read
	for {
		_, data, err := c.ws.ReadMessage()
		if err != nil || c.queries == nil {
			return
		}
		q, err := decodeQuery(data)
		if err != nil {
			return
		}
		select {
		case <-c.queries: // superseded
		default:
		}
		c.queries <- q
	}
}

// ping sends pings, even during a long message, until the user loses access. A failed ping shows up as a missing pong.
func (c *conn) ping(ctx context.Context) {
	ticker := time.NewTicker(c.timing.Heartbeat) // so that a slow ping does not delay the next access check further
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		if ctx.Err() != nil || !c.allowed() {
			return
		}
		_ = c.ws.WriteControl(websocket.PingMessage, nil, time.Now().Add(c.timing.Write))
	}
}

func (c *conn) send(u *Update) error {
	for pieces := range u.Messages() {
		if err := c.write(pieces); err != nil {
			return err
		}
	}
	return nil
}

// write sends one message. Each chunk has its own deadline, so that a slow client can receive a long message. An
// accepted chunk also counts as a pong, because pings are queued behind the data.
func (c *conn) write(pieces [][]byte) error {
	size := 0
	for _, piece := range pieces {
		size += len(piece)
	}
	c.ws.EnableWriteCompression(size >= MinCompressed)
	w, err := c.ws.NextWriter(websocket.TextMessage)
	if err != nil {
		return err
	}
	sent := 0
	for _, piece := range pieces {
		for len(piece) > 0 {
			_ = c.ws.SetWriteDeadline(time.Now().Add(c.timing.Write)) // never fails
			n, err := w.Write(piece[:min(len(piece), writeChunk-sent%writeChunk)])
			if piece, sent = piece[n:], sent+n; err == nil && sent%writeChunk == 0 {
				err = c.ws.NetConn().SetReadDeadline(time.Now().Add(c.timing.Pong))
			}
			if err != nil {
				return err
			}
		}
	}
	return w.Close()
}
