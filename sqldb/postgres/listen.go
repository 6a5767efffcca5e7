package postgres

import (
	"context"
	"encoding/hex"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/txstore"
)

// A listeningStore is a store that implements driver.ReleaseWatcher.
type listeningStore struct {
	*store
	listener *listener
}

// Releases implements driver.ReleaseWatcher.
func (s *listeningStore) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	released := make(chan struct{}, 1)
	w := &watcher{subject: subject{s.listener.releases, name}, end: func() { close(released) }, notify: func(string) {
		select {
		case released <- struct{}{}:
		default:
		}
	}}
	if _, err := s.listener.watch(ctx, w); err != nil {
		return nil, err
	}
	return released, nil
}

// Listen implements txstore.Notifier.
func (l *listener) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lc, err := l.watch(ctx, &watcher{
		subject: subject{l.hints, hex.EncodeToString([]byte(topic))},
		notify:  func(hint string) { deliver(txstore.Hint(hint)) }, end: cancel,
	})
	if err != nil {
		return err
	}
	select {
	case <-lc.notified:
		ready()
		<-ctx.Done()
	case <-ctx.Done():
	}
	return ctx.Err()
}

// Close implements driver.Leaser.
func (s *listeningStore) Close() error {
	s.listener.close()
	return s.Store.Close()
}

// idleTimeout is how long a connection keeps listening after its last watcher leaves. Another watcher often follows
// soon, and each new connection costs the server a process.
const idleTimeout = 5 * time.Second

// A listener maintains one LISTEN connection while it has watchers, and for idleTimeout afterward.
type listener struct {
	connect  connectFunc
	releases string // the channel for released leases
	hints    string // the channel for hints, or ""
	// ping sends an empty hint over another connection. It is set if hints is. A transaction-mode pooler accepts LISTEN but
	// delivers nothing, so hints are relied on only once a notification has arrived.
	ping func(ctx context.Context)

	mu     sync.Mutex
	conn   *listenConn // nil if there is no connection
	closed bool
	wg     sync.WaitGroup // one goroutine per listenConn
}

// A listenConn is one connection of a listener.
type listenConn struct {
	stop  context.CancelFunc
	ready chan struct{} // closed once LISTEN has succeeded or failed
	err   error         // the failure, if any; valid after ready is closed

	notified chan struct{} // closed at the first notification

	// Guarded by listener.mu.
	watchers map[subject]map[*watcher]struct{} // nil after the connection has ended
	refs     int                               // number of watchers
	idle     *time.Timer                       // reset whenever the last watcher leaves; initially nil
}

// A subject selects notifications: those about a lock's name or a topic, on a channel.
type subject struct{ channel, name string }

// A watcher receives notifications. Its functions are called with listener.mu held.
type watcher struct {
	subject
	notify func(hint string)
	end    func() // called once, after the last notification
}

func newListener(connect connectFunc, releases string) *listener {
	return &listener{connect: connect, releases: releases}
}

var errListenerClosed = errors.New("listener closed")

// watch adds w until ctx is done or the connection ends. It returns once the connection is listening.
func (l *listener) watch(ctx context.Context, w *watcher) (*listenConn, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, errListenerClosed
	}
	lc := l.conn
	if lc == nil {
		lc = l.start()
	}
	if lc.watchers[w.subject] == nil {
		lc.watchers[w.subject] = map[*watcher]struct{}{}
	}
	lc.watchers[w.subject][w] = struct{}{}
	lc.refs++
	l.mu.Unlock()

	context.AfterFunc(ctx, func() { l.unwatch(lc, w) })
	select {
	case <-lc.ready:
		return lc, lc.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// unwatch removes a watcher. After the last one, it starts the idle timer.
func (l *listener) unwatch(lc *listenConn, w *watcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := lc.watchers[w.subject][w]; ok {
		if delete(lc.watchers[w.subject], w); len(lc.watchers[w.subject]) == 0 {
			delete(lc.watchers, w.subject)
		}
		w.end()
	}
	if lc.refs--; lc.refs > 0 {
		return
	}
	if lc.idle == nil {
		lc.idle = time.AfterFunc(idleTimeout, func() { l.closeIfIdle(lc) })
	} else {
		lc.idle.Reset(idleTimeout)
	}
}

// closeIfIdle closes the connection if it has no watchers.
func (l *listener) closeIfIdle(lc *listenConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lc.refs > 0 {
		return
	}
	lc.stop()
	if l.conn == lc {
		l.conn = nil
	}
}

// start opens a connection in the background. The caller must hold l.mu.
func (l *listener) start() *listenConn {
	ctx, stop := context.WithCancel(context.Background())
	lc := &listenConn{stop: stop, ready: make(chan struct{}), notified: make(chan struct{}), watchers: map[subject]map[*watcher]struct{}{}}
	l.conn = lc
	l.wg.Go(func() {
		defer stop()
		err := l.run(ctx, lc)
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, watchers := range lc.watchers {
			for w := range watchers {
				w.end()
			}
		}
		lc.watchers = nil
		if l.conn == lc {
			l.conn = nil
		}
		select {
		case <-lc.ready:
		default:
			lc.err = err
			close(lc.ready)
		}
	})
	return lc
}

// run delivers notifications until ctx is done or the connection breaks.
func (l *listener) run(ctx context.Context, lc *listenConn) error {
	conn, err := l.connect(ctx)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // the socket is closed even if Close fails
	}()
	listen := "LISTEN " + pgx.Identifier{l.releases}.Sanitize()
	if l.hints != "" {
		listen += "; LISTEN " + pgx.Identifier{l.hints}.Sanitize()
	}
	if _, err := conn.Exec(ctx, listen); err != nil {
		return err
	}
	close(lc.ready)
	if l.ping != nil {
		l.ping(ctx)
	}
	for first := true; ; first = false {
		n, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		if first {
			close(lc.notified)
		}
		hint, name := "", n.Payload
		if n.Channel == l.hints {
			hint, name, _ = strings.Cut(n.Payload, " ")
		}
		l.mu.Lock()
		for w := range lc.watchers[subject{n.Channel, name}] {
			w.notify(hint)
		}
		l.mu.Unlock()
	}
}

// reset closes the connection, so that the next waiter connects again. Current waiters fall back to polling.
func (l *listener) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		l.conn.stop()
		l.conn = nil
	}
}

// close closes the connection and waits for its goroutine to exit.
func (l *listener) close() {
	l.mu.Lock()
	l.closed = true
	if l.conn != nil {
		l.conn.stop()
	}
	l.mu.Unlock()
	l.wg.Wait()
}
