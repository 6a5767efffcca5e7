package notifier

import (
	"context"
	"sync"
	"time"
)

const (
	// idleTimeout is how long a connection stays open after its last subscriber has left. Another one often follows soon,
	// and a new connection costs PostgreSQL a process.
	idleTimeout = 5 * time.Second
	// checkInterval is how often a connection is pinged, and unsubscribed from topics without subscribers.
	checkInterval = 5 * time.Second
)

// A connection is one Conn and its subscribers. It is the Conn's Sink.
type connection struct {
	notifier *Notifier
	ctx      context.Context // canceled, with the reason, when the connection ends
	cancel   context.CancelCauseFunc
	changed  chan struct{} // signals that outdated has new topics
	trusted  chan struct{} // closed when Listen may rely on the connection
	trust    func()        // closes trusted; idempotent

	// Guarded by notifier.mu.
	topics      map[string]*topic // nil after the connection has ended
	outdated    map[string]*topic // the topics that may need a Subscribe or Unsubscribe
	subscribers int               // on all topics
	idle        *time.Timer       // runs while there are no subscribers
}

// open starts a connection, to which the caller must add a subscriber. It returns nil after Close. The caller must hold n.mu.
func (n *Notifier) open() *connection {
	c := &connection{
		notifier: n, changed: make(chan struct{}, 1), trusted: make(chan struct{}),
		topics: map[string]*topic{}, outdated: map[string]*topic{},
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.trust = sync.OnceFunc(func() { close(c.trusted) })
	if !n.AwaitFirstMessage {
		c.trust()
	}
	if !n.tasks.Go(c.run) {
		return nil
	}
	c.idle = time.AfterFunc(idleTimeout, c.endIfIdle)
	return c
}

// run connects, and serves the subscribers until the connection ends.
func (c *connection) run() {
	conn, err := c.notifier.Connect(c.ctx, c)
	if err != nil {
		c.end(err)
		return
	}
	defer conn.Close()
	var receiver sync.WaitGroup
	receiver.Go(func() { c.end(conn.Receive(c.ctx)) })
	c.end(c.maintain(conn))
	receiver.Wait()
}

// maintain sends all commands, so that subscribers never wait for a write. It returns when one fails or the connection ends.
func (c *connection) maintain(conn Conn) (err error) {
	checks := time.NewTicker(checkInterval)
	defer checks.Stop()
	for err == nil {
		select {
		case <-c.ctx.Done():
			err = c.ctx.Err()
		case <-c.changed:
			err = c.updateSubscriptions(conn)
		case <-checks.C:
			err = c.check(conn)
		}
	}
	return err
}

func (c *connection) updateSubscriptions(conn Conn) error {
	subscribe, unsubscribe := c.takeCommands()
	if len(unsubscribe) > 0 {
		if err := conn.Unsubscribe(c.ctx, unsubscribe); err != nil {
			return err
		}
	}
	if len(subscribe) > 0 {
		return conn.Subscribe(c.ctx, subscribe)
	}
	return nil
}

// check drops the unused topics, and pings a Pinger. A connection without subscribers is not worth a ping, and cannot be
// trusted without one, so it ends early.
func (c *connection) check(conn Conn) error {
	if pinger, ok := conn.(Pinger); ok {
		c.endIfIdle()
		if err := c.ctx.Err(); err != nil {
			return err
		}
		if err := pinger.Ping(c.ctx); err != nil {
			return err
		}
	}
	c.dropUnusedTopics()
	return nil
}

// endIfIdle ends the connection if it has no subscribers.
func (c *connection) endIfIdle() {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	if c.subscribers == 0 {
		c.endLocked(ErrInterrupted)
	}
}

func (c *connection) end(cause error) {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	c.endLocked(cause)
}

// endLocked ends the connection and its subscriptions. Only the first call has an effect.
func (c *connection) endLocked(cause error) {
	if c.notifier.current != c {
		return
	}
	c.notifier.current = nil
	c.cancel(cause)
	c.idle.Stop()
	for _, t := range c.topics {
		for s := range t.subscribers {
			close(s.done)
		}
	}
	c.topics, c.outdated = nil, nil
}
