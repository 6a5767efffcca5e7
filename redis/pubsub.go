package redis

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/internal/notifier"
)

var (
	errChannelDenied = errors.New("the user may not subscribe to the channel")
	errPingTimeout   = errors.New("the pub/sub connection stopped responding")
)

// newNotifier returns a notifier for releases and hints. Its topics are pub/sub channels.
func newNotifier(client redis.UniversalClient) *notifier.Notifier {
	return &notifier.Notifier{Connect: func(ctx context.Context, sink notifier.Sink) (notifier.Conn, error) {
		c := &pubsubConn{pubsub: client.Subscribe(ctx), sink: sink, connected: make(chan struct{})}
		c.markConnected = sync.OnceFunc(func() { close(c.connected) })
		return c, nil
	}}
}

// A pubsubConn implements notifier.Conn. go-redis connects at the first command.
type pubsubConn struct {
	pubsub        *redis.PubSub
	sink          notifier.Sink
	connected     chan struct{} // closed after the first Subscribe
	markConnected func()
	unanswered    atomic.Bool // nothing has arrived since the last ping
}

var _ notifier.Pinger = (*pubsubConn)(nil)

func (c *pubsubConn) Subscribe(ctx context.Context, channels []string) error {
	if err := c.pubsub.Subscribe(ctx, channels...); err != nil {
		return err
	}
	c.markConnected()
	return nil
}

func (c *pubsubConn) Unsubscribe(ctx context.Context, channels []string) error {
	return c.pubsub.Unsubscribe(ctx, channels...)
}

func (c *pubsubConn) Ping(ctx context.Context) error {
	if c.unanswered.Load() {
		return errPingTimeout
	}
	c.unanswered.Store(true)
	return c.pubsub.Ping(ctx)
}

func (c *pubsubConn) Receive(ctx context.Context) error {
	select {
	case <-c.connected: // a read would connect too, and without a channel by which to choose a cluster's node
	case <-ctx.Done():
		return ctx.Err()
	}
	defer context.AfterFunc(ctx, c.Close)() // go-redis ignores the cancellation of a read
	for {
		message, err := c.pubsub.ReceiveTimeout(ctx, 0)
		switch {
		case redis.HasErrorPrefix(err, "NOPERM"):
			return errChannelDenied
		case err != nil:
			return err
		}
		c.unanswered.Store(false)
		switch m := message.(type) {
		case *redis.Message:
			c.sink.Deliver(m.Channel, m.Payload)
		case *redis.Subscription:
			c.sink.Confirm(m.Channel)
		}
	}
}

func (c *pubsubConn) Close() { _ = c.pubsub.Close() } // fails only if it is already closed or broken
