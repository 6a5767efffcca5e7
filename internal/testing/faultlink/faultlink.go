// Package faultlink is a fault-injecting TCP proxy for tests. It can stall or delay traffic, drop replies and cut
// connections between a client and a local server.
package faultlink

import (
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"
)

// Direction is a direction of traffic, or both.
type Direction int

// The directions.
const (
	Requests Direction = 1 << iota // from the client to the server
	Replies                        // from the server to the client
	Both     = Requests | Replies
)

// defaultLossWindow is how long LoseReply keeps delivering requests and dropping replies, counted from the first
// dropped byte.
const defaultLossWindow = 50 * time.Millisecond

// packetSize is the most bytes that a throttled link forwards at once. A slow network delivers a large reply steadily, and a
// client would take a long pause for a dead server.
const packetSize = 1460

// A Link forwards TCP connections to one target. A new link injects no faults. A Link is safe for concurrent use.
type Link struct {
	listener net.Listener // nil if the caller passes connections to Serve
	wg       sync.WaitGroup

	mu         sync.Mutex
	target     string
	changed    *sync.Cond
	stalled    Direction
	refusing   bool          // see Refuse
	abandoning bool          // see Abandon
	lossWindow time.Duration // how long to drop replies, starting with the next one; 0 for no loss
	delay      time.Duration // added to all traffic
	jitter     time.Duration // the maximum random addition to delay
	rate       int           // bytes per second in each direction of each connection; 0 for no limit
	closed     bool
	pairs      map[*pair]struct{}
	observe    func(conn int, dir Direction, data []byte)
	rewrite    func(first []byte) []byte
	count      int
}

// A pair is a client connection and its upstream connection to the server.
type pair struct {
	id             int
	client, server net.Conn
	dropping       bool
	abandoned      bool // nothing is forwarded anymore
	closed         bool
	requests       flow
	replies        flow
}

// A flow buffers the data that has been read but not yet written in one direction of a pair.
type flow struct {
	dir     Direction
	chunks  []chunk   // in order of arrival
	started bool      // a chunk has been forwarded
	eof     bool      // the sender has closed the connection
	marked  int       // how many chunks were buffered at the last Mark
	allowed int       // how many chunks may pass despite a stall
	sentAt  time.Time // when the last chunk will have been transmitted at the link's rate
}

// A chunk is the data from one Read call, or one packet of it if the link is throttled.
type chunk struct {
	data []byte
	due  time.Time // the earliest time to forward it
}

// New starts a link to the target address, on a free port of 127.0.0.1.
func New(target string) (*Link, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	l := NewWithoutListener(target)
	l.listener = listener
	l.wg.Go(l.accept)
	return l, nil
}

// NewWithoutListener returns a link to the target address that does not listen. The caller accepts connections and passes them to
// Serve.
func NewWithoutListener(target string) *Link {
	l := &Link{target: target, pairs: map[*pair]struct{}{}}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// Addr returns the address that clients connect to, or "" if the link does not listen.
func (l *Link) Addr() string {
	if l.listener == nil {
		return ""
	}
	return l.listener.Addr().String()
}

// Retarget forwards new connections to another target, as when an address moves in a failover.
func (l *Link) Retarget(target string) {
	l.set(func() { l.target = target })
}

// Rewrite sets a function that replaces the first data from the client on each connection, for protocols that start
// with an address. Call it before the first connection.
func (l *Link) Rewrite(f func(first []byte) []byte) {
	l.set(func() { l.rewrite = f })
}

// Observe sets a function that receives all forwarded data, in order within each connection and direction.
// Connections are numbered from 1. Call Observe before the first connection. f must not retain data or call the
// link's methods.
func (l *Link) Observe(f func(conn int, dir Direction, data []byte)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.observe = f
}

// Stall stops forwarding in the given directions. Connections stay open, and the link buffers their data.
func (l *Link) Stall(dir Direction) {
	l.set(func() { l.stalled |= dir })
}

// Delay delays all subsequent traffic by delay plus a random time of up to jitter, without reordering it. Delay(0, 0)
// removes the delay.
func (l *Link) Delay(delay, jitter time.Duration) {
	l.set(func() { l.delay, l.jitter = delay, jitter })
}

// Throttle limits each direction of each connection to the given rate, or removes the limit if that is 0. The link
// buffers any amount of data, so a reply waits for all data that the server sent before it.
func (l *Link) Throttle(bytesPerSecond int) {
	l.set(func() { l.rate = bytesPerSecond })
}

// Refuse closes all open connections, and closes new ones immediately until Resume, as when the server is down.
func (l *Link) Refuse() {
	l.set(func() { l.refusing = true })
	l.Cut()
}

// Abandon silences all open connections, and those that are opened before Resume, for good. To the client, the server's
// host has crashed, and Resume points its name at another host.
func (l *Link) Abandon() {
	l.set(func() {
		l.abandoning = true
		for p := range l.pairs {
			p.abandoned = true
		}
	})
}

// Resume ends all stalls and delivers the buffered data. After Refuse or Abandon, it forwards new connections again.
func (l *Link) Resume() {
	l.set(func() { l.stalled, l.refusing, l.abandoning = 0, false, false })
}

// ResumeDirection ends stalls in the given directions only.
func (l *Link) ResumeDirection(dir Direction) {
	l.set(func() { l.stalled &^= dir })
}

// Mark records which data is currently buffered; see DeliverMarked.
func (l *Link) Mark() {
	l.set(func() { l.eachFlow(func(f *flow) { f.marked = len(f.chunks) }) })
}

// DeliverMarked forwards the data that was buffered at the last Mark, without ending the stall. Use it to deliver a request
// but not the cancellation or disconnect that followed it.
func (l *Link) DeliverMarked() {
	l.set(func() { l.eachFlow(func(f *flow) { f.allowed, f.marked = f.marked, 0 }) })
}

// Buffered returns the number of buffered bytes.
func (l *Link) Buffered() int {
	n := 0
	l.set(func() {
		l.eachFlow(func(f *flow) {
			for _, c := range f.chunks {
				n += len(c.data)
			}
		})
	})
	return n
}

func (l *Link) eachFlow(do func(*flow)) {
	for p := range l.pairs {
		do(&p.requests)
		do(&p.replies)
	}
}

// LoseReply drops the server's next reply, keeps delivering requests for a moment, and then cuts that connection. The
// request therefore takes effect, but the client cannot know that. Later connections are unaffected.
func (l *Link) LoseReply() { l.LoseRepliesFor(defaultLossWindow) }

// LoseRepliesFor is like LoseReply, but waits for d before it cuts the connection.
func (l *Link) LoseRepliesFor(d time.Duration) {
	l.set(func() { l.lossWindow = d })
}

// Cut closes all open connections.
func (l *Link) Cut() {
	l.set(func() {
		for p := range l.pairs {
			p.close()
		}
	})
}

// Reset is like Cut, but both sides see a TCP reset instead of EOF.
func (l *Link) Reset() {
	l.set(func() {
		for p := range l.pairs {
			for _, conn := range []net.Conn{p.client, p.server} {
				if tcp, ok := conn.(*net.TCPConn); ok {
					_ = tcp.SetLinger(0) // fails only if the connection is already closed
				}
			}
			p.close()
		}
	})
}

// Close closes the link and waits for its goroutines to exit.
func (l *Link) Close() {
	l.set(func() { l.closed = true })
	if l.listener != nil {
		_ = l.listener.Close()
	}
	l.Cut()
	l.wg.Wait()
}

func (l *Link) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	l.changed.Broadcast()
}

func (l *Link) accept() {
	for {
		client, err := l.listener.Accept()
		if err != nil {
			return
		}
		l.Serve(client)
	}
}

// Serve takes ownership of a client connection and forwards it. It must not be called after Close.
func (l *Link) Serve(client net.Conn) {
	l.mu.Lock()
	target := l.target
	l.mu.Unlock()
	server, err := net.Dial("tcp", target)
	if err != nil {
		_ = client.Close() // to the client, the server is unreachable
		return
	}
	p := &pair{client: client, server: server, requests: flow{dir: Requests}, replies: flow{dir: Replies}}
	l.mu.Lock()
	if l.closed || l.refusing {
		p.close()
	}
	p.abandoned = l.abandoning
	l.count++
	p.id = l.count
	l.pairs[p] = struct{}{}
	l.mu.Unlock()
	l.wg.Go(func() { l.read(&p.requests, client) })
	l.wg.Go(func() { l.read(&p.replies, server) })
	l.wg.Go(func() { l.write(p, &p.requests, server) })
	l.wg.Go(func() { l.write(p, &p.replies, client) })
}

// close closes both connections. The caller must hold Link.mu.
func (p *pair) close() {
	p.closed = true
	_ = p.client.Close()
	_ = p.server.Close()
}

func (l *Link) read(f *flow, from net.Conn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		l.set(func() {
			size := len(buf)
			if l.rate > 0 {
				size = packetSize
			}
			for data := range slices.Chunk(slices.Clone(buf[:n]), size) {
				f.chunks = append(f.chunks, chunk{data, l.due(f, len(data))})
			}
			f.eof = err != nil
		})
		if err != nil {
			return
		}
	}
}

// due returns the earliest time to forward n bytes that are read now. The caller must hold l.mu.
func (l *Link) due(f *flow, n int) time.Time {
	if l.rate > 0 {
		f.sentAt = time.Now().Add(max(0, time.Until(f.sentAt)) + time.Duration(n)*time.Second/time.Duration(l.rate))
		return f.sentAt.Add(l.delay + rand.N(l.jitter+1))
	}
	if l.delay == 0 && l.jitter == 0 {
		return time.Time{}
	}
	return time.Now().Add(l.delay + rand.N(l.jitter+1))
}

func (l *Link) write(p *pair, f *flow, to net.Conn) {
	defer l.set(func() {
		p.close()
		delete(l.pairs, p)
	})
	for {
		chunk, ok := l.next(p, f)
		if !ok {
			return
		}
		if l.pass(p, f.dir, chunk) {
			// Ignore write errors. If the receiver has disconnected, the opposite flow closes the pair after it has
			// forwarded the receiver's remaining data.
			_, _ = to.Write(chunk)
		}
	}
}

// next waits for a chunk that may be forwarded. It returns false when the flow has ended. A stall also holds back the
// sender's EOF.
func (l *Link) next(p *pair, f *flow) ([]byte, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		mayPass := l.stalled&f.dir == 0
		switch {
		case l.closed || p.closed:
			return nil, false
		case p.abandoned:
		case len(f.chunks) > 0 && (mayPass || f.allowed > 0):
			first := f.chunks[0]
			if wait := time.Until(first.due); wait > 0 {
				timer := time.AfterFunc(wait, func() { l.set(func() {}) }) // the mutex delays the broadcast until Wait
				l.changed.Wait()
				timer.Stop()
				continue
			}
			f.chunks, f.allowed, f.marked = f.chunks[1:], max(0, f.allowed-1), max(0, f.marked-1)
			if f.dir == Requests && !f.started && l.rewrite != nil {
				first.data = l.rewrite(first.data)
			}
			f.started = true
			return first.data, true
		case len(f.chunks) == 0 && f.eof && mayPass:
			return nil, false
		}
		l.changed.Wait()
	}
}

// pass reports whether to forward the data, and starts dropping replies if a loss is pending.
func (l *Link) pass(p *pair, dir Direction, data []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if dir == Replies && l.lossWindow > 0 {
		window := l.lossWindow
		l.lossWindow = 0
		p.dropping = true
		l.wg.Go(func() {
			time.Sleep(window)
			l.set(p.close)
		})
	}
	if dir == Replies && p.dropping {
		return false
	}
	if l.observe != nil {
		l.observe(p.id, dir, data)
	}
	return true
}
