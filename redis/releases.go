package redis

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// pingInterval is how often a pub/sub connection is checked, and unsubscribed from channels without waiters.
const pingInterval = 5 * time.Second

// maxUnusedMessages is how many messages a channel without waiters may receive before it is unsubscribed early. Each
// message costs the server a write.
const maxUnusedMessages = 8

// A listener receives release notifications and hints. All waiters share one pub/sub connection, which is open only while it is
// needed.
type listener struct {
	client redis.UniversalClient

	mu     sync.Mutex
	conn   *pubsubConn // nil while there is no connection
	closed bool
	wg     sync.WaitGroup // tracks the connections' goroutines
}

// A pubsubConn is one connection of a listener. topics, ended and denied are guarded by listener.mu.
type pubsubConn struct {
	pubsub   *redis.PubSub
	stop     context.CancelFunc
	kick     chan struct{} // signals that the subscriptions may need to change
	received atomic.Bool   // a message has arrived since the last ping
	topics   map[string]*topic
	ended    bool
	denied   bool // the connection ended because the user may not subscribe to a channel
}

// waiters maps the Go channel of each subscriber to the function that receives its messages. If that function is nil,
// messages signal the channel instead.
type waiters map[chan struct{}]func(message string)

// A topic is the subscription state of one Redis channel.
type topic struct {
	waiters        waiters
	subscribed     bool          // the last command sent was SUBSCRIBE
	pending        int           // number of unconfirmed commands
	ready          chan struct{} // closed when the subscription is confirmed
	unusedMessages int           // messages received since the last waiter left
}

// markUnsubscribed records that an UNSUBSCRIBE command is being sent.
func (t *topic) markUnsubscribed() {
	t.subscribed = false
	t.pending++
	t.ready = make(chan struct{})
}

func newListener(client redis.UniversalClient) *listener { return &listener{client: client} }

var (
	errListenerClosed = errors.New("listener closed")
	errListenerBroken = errors.New("the pub/sub connection was lost")
	errChannelDenied  = errors.New("the user may not subscribe to the channel")
)

// watch returns a Go channel that signals messages on the Redis channel. It is closed when ctx is done or the
// connection ends.
func (l *listener) watch(ctx context.Context, channel string) (<-chan struct{}, error) {
	return l.subscribe(ctx, channel, nil)
}

// subscribe is like watch, but passes messages to deliver instead, unless it is nil. deliver must not block.
func (l *listener) subscribe(ctx context.Context, channel string, deliver func(message string)) (<-chan struct{}, error) {
	c := make(chan struct{}, 1)
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, errListenerClosed
	}
	if l.conn == nil {
		l.connectLocked()
	}
	conn := l.conn
	t := conn.topics[channel]
	if t == nil {
		t = &topic{waiters: waiters{}, ready: make(chan struct{})}
		conn.topics[channel] = t
	}
	t.waiters[c], t.unusedMessages = deliver, 0
	ready := t.ready
	if !t.subscribed {
		wake(conn.kick)
	}
	l.mu.Unlock()

	context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if _, ok := t.waiters[c]; ok {
			delete(t.waiters, c)
			close(c)
		}
	})
	select {
	case <-ready:
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case conn.denied:
			return nil, errChannelDenied
		case conn.ended:
			return nil, errListenerBroken
		}
		return c, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// connectLocked starts a connection. l.mu must be held.
func (l *listener) connectLocked() {
	ctx, stop := context.WithCancel(context.Background())
	conn := &pubsubConn{pubsub: l.client.Subscribe(ctx), stop: stop, kick: make(chan struct{}, 1), topics: map[string]*topic{}}
	l.conn = conn
	l.wg.Go(func() {
		l.run(ctx, conn)
		stop()
		_ = conn.pubsub.Close() // unblocks receive
	})
}

// run manages the connection's subscriptions and pings it, until it is idle, broken or stopped.
func (l *listener) run(ctx context.Context, conn *pubsubConn) {
	defer l.end(conn)
	check := time.NewTicker(pingInterval)
	defer check.Stop()
	receiving := false
	conn.received.Store(true)
	for {
		select {
		case <-ctx.Done():
			return
		case <-conn.kick:
			channels, unused := l.subscriptionChanges(conn)
			if len(unused) > 0 && conn.pubsub.Unsubscribe(ctx, unused...) != nil {
				return
			}
			if len(channels) == 0 {
				continue
			}
			if conn.pubsub.Subscribe(ctx, channels...) != nil {
				return
			}
			if !receiving { // start only after Subscribe has connected, because receive would connect too
				receiving = true
				l.wg.Go(func() { l.receive(ctx, conn) })
			}
		case <-check.C:
			channels, idle := l.unusedChannels(conn)
			if idle || !conn.received.Swap(false) {
				return
			}
			if len(channels) > 0 && conn.pubsub.Unsubscribe(ctx, channels...) != nil {
				return
			}
			if conn.pubsub.Ping(ctx) != nil {
				return
			}
		}
	}
}

// subscriptionChanges returns the channels to subscribe to, and those to unsubscribe from early.
func (l *listener) subscriptionChanges(conn *pubsubConn) (channels, unused []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for channel, t := range conn.topics {
		switch {
		case !t.subscribed && len(t.waiters) > 0:
			t.subscribed = true
			t.pending++
			channels = append(channels, channel)
		case t.subscribed && t.unusedMessages >= maxUnusedMessages:
			t.markUnsubscribed()
			unused = append(unused, channel)
		}
	}
	return channels, unused
}

// unusedChannels returns the subscribed channels that have no waiters. If no channel has any, it reports the connection
// as idle and detaches it, so that new waiters open another.
func (l *listener) unusedChannels(conn *pubsubConn) (channels []string, idle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle = true
	for channel, t := range conn.topics {
		if len(t.waiters) > 0 {
			idle = false
			continue
		}
		if t.subscribed {
			t.markUnsubscribed()
			channels = append(channels, channel)
		}
	}
	if idle && l.conn == conn {
		l.conn = nil
	}
	return channels, idle
}

// receive reads from the connection until it breaks.
func (l *listener) receive(ctx context.Context, conn *pubsubConn) {
	defer conn.stop()
	for {
		message, err := conn.pubsub.ReceiveTimeout(ctx, 0)
		if err != nil {
			l.mu.Lock()
			conn.denied = redis.HasErrorPrefix(err, "NOPERM")
			l.mu.Unlock()
			return
		}
		conn.received.Store(true)
		l.handle(conn, message)
	}
}

// handle dispatches a received message.
func (l *listener) handle(conn *pubsubConn, message any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if conn.ended { // all waiters' channels are already closed
		return
	}
	switch m := message.(type) {
	case *redis.Message:
		conn.notify(m.Channel, m.Payload)
	case *redis.Subscription:
		conn.confirm(m.Channel)
	}
}

// notify wakes the waiters on channel. listener.mu must be held.
func (conn *pubsubConn) notify(channel, message string) {
	t := conn.topics[channel]
	if t == nil {
		return
	}
	for c, deliver := range t.waiters {
		if deliver == nil {
			wake(c)
		} else {
			deliver(message)
		}
	}
	if len(t.waiters) > 0 {
		return
	}
	if t.unusedMessages++; t.unusedMessages == maxUnusedMessages {
		wake(conn.kick)
	}
}

// confirm handles the confirmation of a SUBSCRIBE or UNSUBSCRIBE command. listener.mu must be held.
func (conn *pubsubConn) confirm(channel string) {
	t := conn.topics[channel]
	switch {
	case t == nil:
		return
	case t.pending == 0: // go-redis has reconnected by itself, so releases may have been missed
		conn.stop()
		return
	}
	t.pending--
	switch {
	case t.pending > 0:
	case t.subscribed:
		close(t.ready)
	case len(t.waiters) == 0:
		delete(conn.topics, channel)
	default:
		wake(conn.kick)
	}
}

// end closes all waiters' channels, which signals that they may miss releases.
func (l *listener) end(conn *pubsubConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	conn.ended = true
	if l.conn == conn {
		l.conn = nil
	}
	for _, t := range conn.topics {
		for c := range t.waiters {
			close(c)
		}
		clear(t.waiters)
		select {
		case <-t.ready:
		default:
			close(t.ready)
		}
	}
}

// reset closes the connection, so that the next waiter dials again. Current waiters fall back to polling.
func (l *listener) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		l.conn.stop()
		l.conn = nil
	}
}

// close stops the connection and waits for its goroutines to exit.
func (l *listener) close() {
	l.mu.Lock()
	l.closed = true
	if l.conn != nil {
		l.conn.stop()
	}
	l.mu.Unlock()
	l.wg.Wait()
}
