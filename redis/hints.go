package redis

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// denialMemory is how long a hintNotifier does not subscribe after the server has denied a subscription. Each attempt costs a
// connection, and interrupts the client's other subscriptions.
const denialMemory = time.Minute

// A hintNotifier implements txstore.Notifier with one channel per topic. Pub/sub ignores the database number, so a hint can
// come from another database, which only causes a read.
type hintNotifier struct {
	node     *node
	deniedAt atomic.Pointer[time.Time]
}

func (n *hintNotifier) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	if at := n.deniedAt.Load(); at != nil && time.Since(*at) < denialMemory {
		return driver.ErrDenied
	}
	channel := hintPrefix + n.node.layout.prefix + escape(topic)
	err := n.node.notifier.Listen(ctx, channel, ready, func(message string) { deliver(txstore.Hint(message)) })
	if errors.Is(err, errChannelDenied) {
		n.deniedAt.Store(new(time.Now()))
		return driver.ErrDenied
	}
	return err
}
