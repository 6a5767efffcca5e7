package driver

import (
	"context"
	"time"
)

// An Expirer is a [Store] whose backend can delete a register's value by itself, even if no client is running.
type Expirer interface {
	// Expires reports whether the backend expires the registers of a space. The result must never change.
	Expires(space string) bool

	// SwapExpiring is like Swap, but the backend deletes the value once ttl has passed since the write, unless the
	// register is written again. It never deletes the value earlier by its own clock. Watches report the deletion like any
	// other. The caller must have checked Expires, and ttl must be positive.
	SwapExpiring(ctx context.Context, old Entry, value []byte, ttl time.Duration) (Entry, error)
}
