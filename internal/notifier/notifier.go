// Package notifier shares one connection to a server among all subscribers to its notifications. A driver supplies the
// connection as a [Conn].
//
// A connection is open only while it is needed. When it breaks, all subscriptions end, because they may have missed
// messages. The next subscriber opens a new connection.
package notifier

import (
	"context"
	"errors"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ErrInterrupted means that a subscription has ended, and may have missed messages.
var ErrInterrupted = errors.New("the connection for notifications was lost")

// A Conn is a driver's connection to the server. Receive runs concurrently with Subscribe, Unsubscribe and Ping, which are
// called one at a time. An error from any method ends the connection.
type Conn interface {
	// Subscribe requests the messages on the topics. The Conn calls [Sink.Confirm] for each topic once that is in effect.
	Subscribe(ctx context.Context, topics []string) error
	// Unsubscribe reverses Subscribe, and is confirmed in the same way.
	Unsubscribe(ctx context.Context, topics []string) error
	// Receive passes messages to the Sink until ctx is done or the connection breaks, and then returns an error.
	Receive(ctx context.Context) error
	// Close releases the connection. It is called after all other calls have returned.
	Close()
}

// A Pinger is a [Conn] that can detect a server that has stopped responding.
type Pinger interface {
	// Ping is called periodically while there are subscribers. It must not wait for the reply.
	Ping(ctx context.Context) error
}

// A Sink handles what a [Conn] receives. Its methods do not block, and are safe for concurrent use.
type Sink interface {
	// Deliver passes a message to the subscribers of a topic.
	Deliver(topic, message string)
	// Confirm reports that the oldest unconfirmed Subscribe or Unsubscribe of a topic has taken effect.
	Confirm(topic string)
}

// A Notifier manages the connection and its subscribers. It is safe for concurrent use. Set its exported fields before
// the first call.
type Notifier struct {
	// Connect opens a connection that reports to sink. It is required. ctx is canceled when the connection ends.
	Connect func(ctx context.Context, sink Sink) (Conn, error)
	// AwaitFirstMessage makes Listen trust a connection only after it has delivered a message, on any topic.
	AwaitFirstMessage bool

	tasks lifetime.Group

	mu      sync.Mutex
	current *connection // the connection for new subscribers, or nil
}

// Signals returns a channel that receives a value after each message on a topic, or after several. It returns once no
// later message can be missed. The channel is closed when ctx is done or the connection ends.
//
// The error is ctx's, [driver.ErrClosed] after Close, or the reason why the connection ended before the confirmation.
func (n *Notifier) Signals(ctx context.Context, topic string) (<-chan struct{}, error) {
	signals := make(chan struct{}, 1)
	if _, err := n.subscribe(ctx, topic, &subscriber{deliver: func(string) { wake(signals) }, done: signals}); err != nil {
		return nil, err
	}
	return signals, nil
}

// Listen passes each message on a topic to deliver, which must not block or call the Notifier. It calls ready once no
// later message can be missed. It returns ctx's error, an error of [Notifier.Signals] if it cannot subscribe, or
// [ErrInterrupted] if the connection ends afterward.
func (n *Notifier) Listen(ctx context.Context, topic string, ready func(), deliver func(message string)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &subscriber{deliver: deliver, done: make(chan struct{})}
	c, err := n.subscribe(ctx, topic, s)
	if err != nil {
		return err
	}
	select {
	case <-c.trusted:
		ready()
		<-s.done
	case <-s.done:
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return ErrInterrupted
}

// subscribe adds s until ctx is done or the connection ends, and waits for the confirmation.
func (n *Notifier) subscribe(ctx context.Context, name string, s *subscriber) (*connection, error) {
	n.mu.Lock()
	if n.current == nil {
		n.current = n.open()
	}
	c := n.current
	if c == nil {
		n.mu.Unlock()
		return nil, driver.ErrClosed
	}
	confirmed := c.addLocked(name, s)
	n.mu.Unlock()

	context.AfterFunc(ctx, func() { c.remove(name, s) })
	select {
	case <-confirmed:
		return c, nil
	case <-c.ctx.Done():
		return nil, context.Cause(c.ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Reset ends the connection and its subscriptions, so that the next subscriber connects again. Call it if the connection
// may lead to the wrong server.
func (n *Notifier) Reset() { n.endCurrent(ErrInterrupted) }

// Close ends all subscriptions, and waits until every connection is closed. It is idempotent.
func (n *Notifier) Close() {
	done := n.tasks.Close()
	n.endCurrent(driver.ErrClosed)
	<-done
}

func (n *Notifier) endCurrent(cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current != nil {
		n.current.endLocked(cause)
	}
}

// wake makes c ready without blocking.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
