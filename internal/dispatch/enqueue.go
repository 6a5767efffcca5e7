package dispatch

import (
	"context"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An Enqueuer is a [driver.Store] that can add items in a transaction of the application.
type Enqueuer interface {
	// Enqueue adds the items when tx commits, except for those whose registers then have a value. The driver defines the type
	// of tx. Enqueue returns errors.ErrUnsupported if the store has no transactions.
	Enqueue(ctx context.Context, tx any, request Enqueue) error
}

// Enqueue is the request of an [Enqueuer].
type Enqueue struct {
	Queue    string
	MaxItems int
	Batches  [][]NewItem // in order; each is within the limits of driver.BatchCreator
}

// A NewItem is an item's register and its value.
type NewItem struct {
	Register  driver.Queue
	Value     []byte
	Generated bool // the ID is random, so no other client writes to the register
	// Check returns an error if the item must not be skipped in favor of the register's stored value. It may be nil.
	Check func(stored []byte) error
}
