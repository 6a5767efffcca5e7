package redis

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// denialMemory is how long a notifier does not subscribe after the server has denied a subscription. Each attempt costs a
// connection, and interrupts the client's other subscriptions.
const denialMemory = time.Minute

// A notifier implements txstore.Notifier with one channel per topic. Pub/sub ignores the database number, so a hint can
// come from another database, which only causes a read.
type notifier struct {
	node     *node
	deniedAt atomic.Pointer[time.Time]
}

func (n *notifier) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	if at := n.deniedAt.Load(); at != nil && time.Since(*at) < denialMemory {
		return driver.ErrDenied
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	channel := hintPrefix + n.node.layout.prefix + escape(topic)
	signals, err := n.node.listener.subscribe(ctx, channel, func(message string) { deliver(txstore.Hint(message)) })
	switch {
	case errors.Is(err, errListenerClosed):
		return driver.ErrClosed
	case errors.Is(err, errChannelDenied):
		n.deniedAt.Store(new(time.Now()))
		return driver.ErrDenied
	case err != nil:
		return err
	}
	ready()
	<-signals
	return errListenerBroken
}
