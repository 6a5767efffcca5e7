package postgres

import (
	"context"
	"encoding/hex"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/notifier"
	"github.com/lockctl/lockctl/internal/txstore"
)

// A listeningStore is a store that implements driver.ReleaseWatcher.
type listeningStore struct {
	*store
	listener *listener
}

// Releases implements driver.ReleaseWatcher.
func (s *listeningStore) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	return s.listener.notifier.Signals(ctx, topicOn(s.listener.releases, name))
}

// Close implements driver.Leaser.
func (s *listeningStore) Close() error {
	s.listener.notifier.Close()
	return s.Store.Close()
}

// A listener receives the notifications for a table, over one LISTEN connection.
type listener struct {
	notifier notifier.Notifier
	releases string // the channel for released leases
	hints    string // the channel for hints, or ""
	// ping sends an empty hint over another connection. It is set if hints is. A transaction-mode pooler accepts LISTEN but
	// delivers nothing, so hints are relied on only once a notification has arrived.
	ping func(ctx context.Context)
}

func newListener(connect connectFunc, releases string) *listener {
	l := &listener{releases: releases}
	l.notifier.AwaitFirstMessage = true
	l.notifier.Connect = func(ctx context.Context, sink notifier.Sink) (notifier.Conn, error) {
		conn, err := connect(ctx)
		if err != nil {
			return nil, err
		}
		c := &listenConn{listener: l, conn: conn, sink: sink}
		if err := c.listen(ctx); err != nil {
			c.Close()
			return nil, err
		}
		return c, nil
	}
	return l
}

// Listen implements txstore.Notifier.
func (l *listener) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	topic = topicOn(l.hints, hex.EncodeToString([]byte(topic)))
	return l.notifier.Listen(ctx, topic, ready, func(hint string) { deliver(txstore.Hint(hint)) })
}

// topicOn returns the notifier's topic for the notifications about a name on a channel.
func topicOn(channel, name string) string { return channel + " " + name }

// A listenConn implements notifier.Conn. Its channels carry every topic, so subscriptions need no requests.
type listenConn struct {
	listener *listener
	conn     *pgx.Conn
	sink     notifier.Sink
}

func (c *listenConn) listen(ctx context.Context) error {
	statements := "LISTEN " + pgx.Identifier{c.listener.releases}.Sanitize()
	if c.listener.hints != "" {
		statements += "; LISTEN " + pgx.Identifier{c.listener.hints}.Sanitize()
	}
	_, err := c.conn.Exec(ctx, statements)
	return err
}

func (c *listenConn) Subscribe(_ context.Context, topics []string) error {
	c.confirm(topics)
	return nil
}

func (c *listenConn) Unsubscribe(_ context.Context, topics []string) error {
	c.confirm(topics)
	return nil
}

func (c *listenConn) confirm(topics []string) {
	for _, topic := range topics {
		c.sink.Confirm(topic)
	}
}

func (c *listenConn) Receive(ctx context.Context) error {
	if c.listener.ping != nil {
		c.listener.ping(ctx)
	}
	for {
		n, err := c.conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		hint, name := "", n.Payload
		if n.Channel == c.listener.hints {
			hint, name, _ = strings.Cut(n.Payload, " ")
		}
		c.sink.Deliver(topicOn(n.Channel, name), hint)
	}
}

func (c *listenConn) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.conn.Close(ctx) // the socket is closed even if Close fails
}
