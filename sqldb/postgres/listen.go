package postgres

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// A listeningStore is a store that implements driver.ReleaseWatcher.
type listeningStore struct {
	*store
	listener *listener
}

// Releases implements driver.ReleaseWatcher.
func (s *listeningStore) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	return s.listener.watch(ctx, name)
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
	connect connectFunc
	channel string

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

	// Guarded by listener.mu.
	watchers map[string]map[chan struct{}]struct{} // by lock name; nil after the connection has ended
	refs     int                                   // number of watchers
	idle     *time.Timer                           // reset whenever the last watcher leaves; initially nil
}

func newListener(connect connectFunc, channel string) *listener {
	return &listener{connect: connect, channel: channel}
}

var errListenerClosed = errors.New("listener closed")

// watch returns a channel that receives the named lock's releases. The channel is closed when ctx is done or the
// connection ends.
func (l *listener) watch(ctx context.Context, name string) (<-chan struct{}, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, errListenerClosed
	}
	lc := l.conn
	if lc == nil {
		lc = l.start()
	}
	c := make(chan struct{}, 1)
	if lc.watchers[name] == nil {
		lc.watchers[name] = map[chan struct{}]struct{}{}
	}
	lc.watchers[name][c] = struct{}{}
	lc.refs++
	l.mu.Unlock()

	context.AfterFunc(ctx, func() { l.unwatch(lc, name, c) })
	select {
	case <-lc.ready:
		return c, lc.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// unwatch removes a watcher. After the last one, it starts the idle timer.
func (l *listener) unwatch(lc *listenConn, name string, c chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := lc.watchers[name][c]; ok {
		if delete(lc.watchers[name], c); len(lc.watchers[name]) == 0 {
			delete(lc.watchers, name)
		}
		close(c)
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
	lc := &listenConn{stop: stop, ready: make(chan struct{}), watchers: map[string]map[chan struct{}]struct{}{}}
	l.conn = lc
	l.wg.Go(func() {
		defer stop()
		err := l.run(ctx, lc)
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, channels := range lc.watchers {
			for c := range channels {
				close(c)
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
	if _, err := conn.Exec(ctx, "LISTEN "+pgx.Identifier{l.channel}.Sanitize()); err != nil {
		return err
	}
	close(lc.ready)
	for {
		n, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		l.mu.Lock()
		for c := range lc.watchers[n.Payload] {
			select {
			case c <- struct{}{}:
			default:
			}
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
