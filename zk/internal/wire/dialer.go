package wire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/onecluster"
	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

const (
	// CloseTimeout is how long to wait for a server to confirm a close. go-zookeeper waits equally long.
	CloseTimeout = time.Second

	parkTimeout  = 200 * time.Millisecond // for go-zookeeper's connect loop to park in pace
	enqueueDelay = 5 * time.Millisecond   // for go-zookeeper to enqueue its close request
	maxBackoff   = 500 * time.Millisecond

	minReattachTimeout = time.Second
	minOpenTimeout     = 2 * time.Second // longer, because each abandoned attempt leaves a session behind on a slow server
)

var errShutdown = errors.New("the connection was shut down")

// A dialer implements Transport by acting as go-zookeeper's Dialer, HostProvider and event callback.
type dialer struct {
	servers []string
	tls     *tlsconfig.Loader // nil without TLS
	sasl    sasl.Mechanism    // nil without SASL
	guard   *onecluster.Guard // may be nil
	timeout time.Duration     // the requested session timeout
	lib     *gozk.Conn        // nil in a TreeDialer
	resumes bool              // later connections attach to the first one's session
	xids    xidSequence

	moveGate
	stays      atomic.Bool    // see Stay
	supervisor sync.WaitGroup // the current connection's leaveIfLagging; only the connect loop adds to it

	ctx     context.Context // canceled by shutdown
	stop    context.CancelFunc
	parked  chan struct{} // closed when go-zookeeper's connect loop is waiting for release
	release chan struct{} // closed when the connect loop may exit
	exited  chan struct{} // closed when the connect loop has exited

	refused     chan struct{}
	established chan struct{}
	lost        chan struct{}
	expired     chan struct{}
	confirmed   chan struct{} // closed when the server has confirmed the close of the session
	denied      context.Context
	deny        context.CancelCauseFunc

	mu       sync.Mutex
	dials    int
	next     int           // the index of the server to try next
	laggard  string        // the server that was last left because it lagged
	attempts int           // since the last successful handshake
	refusals int           // attempts that failed to connect, other than by a timeout
	stalled  time.Duration // the duration of the attempts that timed out, since the last successful handshake
	granted  handshake     // the handshake that established the session
	attached time.Time     // when the last connection on which a server accepted the session was opened
	ended    bool          // a server has reported that the session has ended
	server   string        // the server that last accepted the session
	current  *tappedConn
	failures failures // see LastErr

	deniedSince  time.Time // see checkDenied
	closingSince time.Time // when EndSession first failed on an open connection
}

func newDialer(servers []string, timeout time.Duration, secure *tlsconfig.Loader) *dialer {
	d := &dialer{
		servers: servers, tls: secure, timeout: timeout,
		parked: make(chan struct{}), release: make(chan struct{}), exited: make(chan struct{}),
		refused: make(chan struct{}), established: make(chan struct{}),
		lost: make(chan struct{}), expired: make(chan struct{}), confirmed: make(chan struct{}),
	}
	d.ctx, d.stop = context.WithCancel(context.Background())
	d.denied, d.deny = context.WithCancelCause(context.Background())
	return d
}

type nopLogger struct{}

func (nopLogger) Printf(string, ...any) {}

// Connect returns a go-zookeeper connection that tries the servers in order until its Transport is closed. It does not
// wait for a session. secure is nil for plaintext connections, mechanism is nil without SASL, and guard is nil for one server.
func Connect(servers []string, timeout time.Duration, secure *tlsconfig.Loader, mechanism sasl.Mechanism, guard *onecluster.Guard) (*gozk.Conn, Transport, error) {
	d := newDialer(servers, timeout, secure)
	d.sasl, d.guard, d.resumes = mechanism, guard, true
	lib, events, err := gozk.Connect(servers, timeout, gozk.WithHostProvider(d), gozk.WithDialer(d.dial),
		gozk.WithEventCallback(d.handleEvent), gozk.WithLogger(nopLogger{}), gozk.WithLogInfo(false))
	if err != nil {
		return nil, nil, err
	}
	d.lib = lib
	go func() { // Close waits for this goroutine
		defer close(d.exited)
		for range events {
			continue // handleEvent has seen it
		}
		d.retire()
	}()
	return lib, d, nil
}

// Init implements gozk.HostProvider. The dialer already has the servers.
func (d *dialer) Init([]string) error { return nil }

// Len implements gozk.HostProvider.
func (d *dialer) Len() int { return len(d.servers) }

// Next implements gozk.HostProvider. retryStart makes go-zookeeper fail its unsent requests, sleep for a second and
// check whether it was closed, so Next sets it only during Close.
func (d *dialer) Next() (server string, retryStart bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	server = d.servers[d.next]
	d.dials, d.next = d.dials+1, (d.next+1)%len(d.servers)
	return server, isClosed(d.release)
}

func (d *dialer) Refused() <-chan struct{}     { return d.refused }
func (d *dialer) Established() <-chan struct{} { return d.established }
func (d *dialer) Lost() <-chan struct{}        { return d.lost }
func (d *dialer) Expired() <-chan struct{}     { return d.expired }

func (d *dialer) Dials() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dials
}

func (d *dialer) Server() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.server
}

func (d *dialer) Pipeline() *Pipeline {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == nil || !d.current.pipeline.usable() {
		return nil
	}
	return d.current.pipeline
}

// Connected implements gozk.HostProvider.
func (d *dialer) Connected() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.attempts, d.stalled, d.failures, d.deniedSince = 0, 0, nil, time.Time{}
}

// dial is go-zookeeper's Dialer.
func (d *dialer) dial(network, address string, _ time.Duration) (net.Conn, error) {
	d.retire()
	if err := d.pace(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(d.ctx, d.handshakeTimeout())
	defer cancel()
	conn, err := d.connect(ctx, network, address)
	if err == nil {
		conn, err = d.withSASL(d.ctx, conn, address)
	}
	if err != nil {
		d.countRefusal(err)
		return nil, err
	}
	tapped := newTappedConn(conn, d, address, d.handshakeTimeout())
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = tapped
	if len(d.servers) > 1 {
		d.supervisor.Go(func() { d.leaveIfLagging(tapped) })
	}
	if d.ctx.Err() != nil {
		_ = conn.Close() // shut down while dialing; go-zookeeper notices on its next read
	}
	return tapped, nil
}

// retire cleans up after a connection that go-zookeeper has stopped using.
func (d *dialer) retire() {
	d.mu.Lock()
	c := d.current
	d.mu.Unlock()
	if c != nil {
		_ = c.Close() // go-zookeeper leaves it open when the session expires
	}
	d.supervisor.Wait()
	d.reopen() // go-zookeeper now queues requests for the next connection
}

// connect opens a network connection, and records a failure to do so.
func (d *dialer) connect(ctx context.Context, network, address string) (net.Conn, error) {
	start := time.Now()
	if err := d.admit(ctx, address); err != nil {
		d.attemptFailed(newFailure(address, false, err), start)
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil && d.tls != nil {
		conn, err = d.tls.Handshake(ctx, conn, address)
	}
	if err != nil {
		f := newFailure(address, false, err)
		d.attemptFailed(f, start)
		return nil, f.err
	}
	return conn, nil
}

// admit returns an error if address may belong to another ensemble than the client's.
func (d *dialer) admit(ctx context.Context, address string) error {
	if d.resumes && d.SessionTimeout() > 0 {
		return d.guard.AdmitSession(ctx, address)
	}
	return d.guard.Admit(ctx, address)
}

// handshakeTimeout returns the timeout for connecting, and separately for the handshake. A paused server accepts
// connections but never replies, so the timeout starts short. It grows while attempts time out, for the sake of slow
// servers.
//
// In an ensemble it grows slowly. While the leader is silent, all servers time out, and an attempt on the old leader
// must not last long after the others have elected a new one.
func (d *dialer) handshakeTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	least, session := minOpenTimeout, d.timeout
	if d.granted.session != 0 {
		least, session = minReattachTimeout, d.granted.timeout
	}
	if len(d.servers) > 1 {
		return min(max(least, d.stalled/4), session/6)
	}
	if d.granted.session == 0 { // there is no other server to try, unless the address is a load balancer's
		least = max(least, session/8)
	}
	return min(max(least, d.stalled), session/3)
}

// pace delays a connection attempt, longer with each round through the servers. Once the session has ended or was
// denied, it blocks until Close, which keeps go-zookeeper from starting a second session.
func (d *dialer) pace() error {
	d.mu.Lock()
	round := d.attempts / len(d.servers)
	d.attempts++
	ended := d.ended || d.denied.Err() != nil
	d.mu.Unlock()

	switch {
	case ended:
		<-d.ctx.Done()
	case round > 0:
		retry.Sleep(d.ctx, retry.Jitter(min(retry.DefaultInitial<<min(round, 10), maxBackoff)))
	}
	if d.ctx.Err() == nil {
		return nil
	}
	if !isClosed(d.parked) { // no race: only the connect loop calls pace
		close(d.parked)
	}
	<-d.release
	return errShutdown
}

// countRefusal counts a failure to connect, unless a retry may succeed or checkDenied handles it.
func (d *dialer) countRefusal(err error) {
	if isTimeout(err) || errors.Is(err, ErrHungUp) || denialOf(err) != nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refusals++
	if d.refusals == len(d.servers) && d.attempts == d.refusals {
		close(d.refused)
	}
}

// attemptFailed records the failure of a connection attempt or handshake that began at start.
func (d *dialer) attemptFailed(f failure, start time.Time) {
	if errors.Is(f.err, net.ErrClosed) || errors.Is(f.err, context.Canceled) { // the client gave up, which says nothing about the server
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failures = d.failures.with(f)
	d.checkDenied()
	if isTimeout(f.err) {
		d.stalled += time.Since(start)
	}
}

func (d *dialer) LastErr() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failures) == 0 {
		return nil
	}
	return d.failures
}

func (d *dialer) SessionTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.granted.timeout
}

// handshakeDone records a handshake on a connection that was opened at the given time.
func (d *dialer) handshakeDone(h handshake, opened time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.session != 0 {
		d.attached = opened
	}
	if h.session != 0 && d.current != nil {
		d.server = d.current.server
		if h.session == d.granted.session {
			d.guard.Trust(d.server)
		}
	}
	switch {
	case h.session != 0 && d.granted.session == 0:
		d.granted = h
	case h.session == 0 && d.granted.session != 0 && !d.ended:
		d.ended = true
		close(d.expired)
	}
}

// sessionEnded reports whether the session is known to have ended, or was never established before shutdown.
func (d *dialer) sessionEnded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ended || d.granted.session == 0 && d.ctx.Err() != nil || isClosed(d.confirmed)
}

// handleEvent is go-zookeeper's event callback. The event channel is unsuitable, because it drops events when full.
func (d *dialer) handleEvent(ev gozk.Event) {
	if ev.Type != gozk.EventSession {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case ev.State == gozk.StateHasSession && !isClosed(d.established):
		d.current.pipeline.start()
		close(d.established)
	case ev.State == gozk.StateDisconnected && d.granted.session != 0 && !isClosed(d.lost):
		close(d.lost)
	}
}

func (d *dialer) DropIfIdle(since time.Time) {
	d.mu.Lock()
	c := d.current
	d.mu.Unlock()
	if c != nil && c.established.Load() && c.lastRead().Before(since) { // a handshake has its own timeout
		d.drop(c)
	}
}

// drop closes a connection on which the server has stopped responding.
func (d *dialer) drop(c *tappedConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c == d.current && c.pipeline.usable() {
		d.failures = d.failures.with(newFailure(c.server, true, os.ErrDeadlineExceeded))
	}
	_ = c.Close() // go-zookeeper notices on its next read
}

func (d *dialer) Reattach(ctx context.Context, start time.Time) error {
	d.mu.Lock()
	if d.current != nil && !d.attached.After(start) {
		_ = d.current.Close() // go-zookeeper notices on its next read
	}
	d.mu.Unlock()
	for {
		d.mu.Lock()
		done, ended := d.attached.After(start), d.ended
		d.mu.Unlock()
		switch {
		case done:
			return nil
		case ended:
			return fmt.Errorf("%w: %w", driver.ErrSessionOver, errNoSession)
		case ctx.Err() != nil:
			return ctx.Err()
		}
		retry.Sleep(ctx, retry.DefaultInitial/4)
	}
}

func (d *dialer) Close(ctx context.Context) {
	closed := make(chan struct{})
	closeLib := func() {
		d.lib.Close()
		close(closed)
	}
	if d.lib.State() == gozk.StateHasSession {
		go closeLib()
		select {
		case <-d.exited:
		case <-time.After(CloseTimeout):
		case <-ctx.Done():
		}
		d.shutdown()
		close(d.release)
	} else {
		// Without a server, go-zookeeper's Close waits a second for a reply that can't come, unless its connect loop
		// finds the close request among the unsent ones. So park the loop until that request is enqueued.
		d.shutdown()
		select {
		case <-d.parked:
		case <-time.After(parkTimeout):
		}
		go closeLib()
		time.Sleep(enqueueDelay) // if this is too short, Close merely takes a second
		close(d.release)
	}
	<-closed
	<-d.exited
}

// shutdown stops all traffic. go-zookeeper's connect loop then parks in pace, or exits if the library was closed.
func (d *dialer) shutdown() {
	d.stop()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current != nil {
		_ = d.current.Close() // go-zookeeper notices on its next read
	}
}

func (d *dialer) EndSession(ctx context.Context) error {
	backoff := retry.Backoff{Max: maxBackoff}
	for {
		for _, server := range d.LaggardLast(d.servers) {
			if d.sessionEnded() {
				return nil
			}
			if err := context.Cause(d.denied); err != nil {
				return fmt.Errorf("end session: %w", err)
			}
			err := d.endSessionAt(ctx, server)
			if err == nil {
				return nil
			}
			if d.abandonClose(err) {
				return fmt.Errorf("end session: %w: %w; the session will expire instead", driver.ErrRefused, cmp.Or(d.LastErr(), err))
			}
			if ctx.Err() != nil {
				return fmt.Errorf("end session: %w: %w", ctx.Err(), cmp.Or(d.LastErr(), err))
			}
		}
		backoff.Wait(ctx)
	}
}

// endSessionAt ends the session through one server, and returns nil once that is durable.
//
// A leader rejects a session as soon as it has proposed to close it. If the leader has lost its quorum, the proposal is
// never committed, and the session lives on under the next leader. A rejection therefore counts only after a later
// transaction has been committed, for which endSessionAt opens and closes another session.
func (d *dialer) endSessionAt(ctx context.Context, server string) error {
	d.mu.Lock()
	granted := d.granted
	d.mu.Unlock()
	err := d.closeSessionAt(ctx, server, granted)
	if errors.Is(err, errNoSession) {
		if err := d.closeSessionAt(ctx, server, newSessionRequest(d.timeout)); err != nil {
			return err
		}
		err = d.closeSessionAt(ctx, server, granted) // the leader may have changed in the meantime
	}
	if err != nil && !errors.Is(err, errNoSession) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	return nil
}

// closeSessionAt calls closeSession on a new connection, and records a failure of the server.
func (d *dialer) closeSessionAt(ctx context.Context, server string, h handshake) error {
	dialCtx, cancel := context.WithTimeout(ctx, d.handshakeTimeout())
	defer cancel()
	conn, err := d.connect(dialCtx, "tcp", server)
	if err == nil {
		conn, err = d.withSASL(ctx, conn, server)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel = context.WithTimeout(ctx, d.handshakeTimeout())
	defer cancel()
	start := time.Now()
	err = closeSession(ctx, conn, h)
	if err != nil && !errors.Is(err, errNoSession) {
		d.attemptFailed(newFailure(server, true, cmp.Or(ctx.Err(), err)), start)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.closingSince = cmp.Or(d.closingSince, start)
	}
	return err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
