package batch

import (
	"context"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Recorder is a driver.Session that combines requests for a queue with those for registers. With it, a Once needs one request
// to lock a new key and look it up, and one to record its result and unlock it.
type Recorder interface {
	// EnterAndCheck is like Enter, but also reports which registers were empty. It checks them in order, at instants after own
	// became first in its queue. empty is nil if that is unknown, as it is if own has a predecessor.
	EnterAndCheck(ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue) (own driver.Entry, ahead *driver.Entry, empty []bool, err error)

	// CreateAndLeave atomically writes the first value of a register and removes own, which is in driver.SpaceOnce.
	//
	// After [ErrDeclined] it has done neither, because the register has a value or for any obstacle that Swap and Leave can
	// handle. After any other error the outcome is unknown: both may have been done, or may still be.
	CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error
}
