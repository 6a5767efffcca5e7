package recipes

import (
	"context"
	"time"
)

// Held is the interface that all hold types implement. See [Hold] for the meaning of each method.
type Held interface {
	Context() context.Context
	Deadline() time.Time
	Owner() Owner
	Unlock(ctx context.Context) error
}

// A Locker is a lock whose holds have type H. For locks that issue fencing tokens, H is [*Hold]. Stores that
// cannot issue them use a hold type without a Token method, so code that needs a fencing token fails to compile.
//
// Code that does not need a fencing token can accept both:
//
//	func guard[H recipes.Held](lock recipes.Locker[H]) { … }
type Locker[H Held] interface {
	// Lock blocks until it acquires the lock. ctx limits only the wait, not the lifetime of the hold.
	Lock(ctx context.Context) (H, error)
	// TryLock acquires the lock if it is free, and otherwise returns ErrHeld immediately. On some stores, it
	// waits for the lease of an apparently crashed holder to expire; see [LeaseMutex.TryLock].
	TryLock(ctx context.Context) (H, error)
}

var _ Locker[*Hold] = (*Mutex)(nil)
