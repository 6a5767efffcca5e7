package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An UnfencedClient is like a [LeaseClient], but for stores that cannot issue fencing tokens, such as
// Redlock. Its holds have a separate type without a Token method, so code that needs a fencing token fails to
// compile.
type UnfencedClient struct {
	*leaseCore
}

// NewUnfencedClient is like [NewLeaseClient], but for stores whose leases have no fencing tokens. It is
// intended for driver authors.
func NewUnfencedClient(leaser driver.Leaser, opts *LeaseOptions) (*UnfencedClient, error) {
	core, err := newLeaseCore(leaser, opts)
	if err != nil {
		return nil, err
	}
	return &UnfencedClient{core}, nil
}

// An UnfencedMutex is a [LeaseMutex] whose holds have no fencing token. A holder that was paused, or whose
// clock stopped, may keep working after another owner has acquired the lock, and the protected resource
// cannot reject that work.
type UnfencedMutex struct {
	mutex *LeaseMutex
}

// An UnfencedHold is a [Hold] without a fencing token.
type UnfencedHold struct {
	hold *Hold
}

var (
	_ Locker[*UnfencedHold] = (*UnfencedMutex)(nil)
	_ Locker[*Hold]         = (*LeaseMutex)(nil)
)

// Mutex returns the mutex with the given name. See [LeaseClient.Mutex].
func (c *UnfencedClient) Mutex(name string, opts *LeaseMutexOptions) (*UnfencedMutex, error) {
	m, err := c.mutex(name, opts)
	if err != nil {
		return nil, err
	}
	return &UnfencedMutex{m}, nil
}

// Name returns the name of the lock.
func (m *UnfencedMutex) Name() string { return m.mutex.Name() }

// Lock blocks until it acquires the lock. See [LeaseMutex.Lock].
func (m *UnfencedMutex) Lock(ctx context.Context) (*UnfencedHold, error) {
	return unfenced(m.mutex.Lock(ctx))
}

// TryLock acquires the lock if it is free. See [LeaseMutex.TryLock].
func (m *UnfencedMutex) TryLock(ctx context.Context) (*UnfencedHold, error) {
	return unfenced(m.mutex.TryLock(ctx))
}

// Do acquires the lock, calls f and releases the lock. See [Mutex.Do].
func (m *UnfencedMutex) Do(ctx context.Context, f func(ctx context.Context, hold *UnfencedHold) error) error {
	return Do(ctx, m, f)
}

func unfenced(h *Hold, err error) (*UnfencedHold, error) {
	if err != nil {
		return nil, err
	}
	return &UnfencedHold{h}, nil
}

// Context returns a context that is canceled when the lock is lost or Unlock is called. See [Hold.Context].
func (h *UnfencedHold) Context() context.Context { return h.hold.Context() }

// Deadline returns the time at which the hold will be lost unless a renewal succeeds.
func (h *UnfencedHold) Deadline() time.Time { return h.hold.Deadline() }

// Owner returns the holder's identity.
func (h *UnfencedHold) Owner() Owner { return h.hold.Owner() }

// Name returns the name of the lock.
func (h *UnfencedHold) Name() string { return h.hold.Name() }

// SessionID returns the ID of the lease.
func (h *UnfencedHold) SessionID() string { return h.hold.SessionID() }

// Publish attaches a value to the hold, visible to anyone who inspects the lock. See [Hold.Publish].
func (h *UnfencedHold) Publish(ctx context.Context, value any) error {
	return h.hold.Publish(ctx, value)
}

// Unlock releases the lock. See [Hold.Unlock].
func (h *UnfencedHold) Unlock(ctx context.Context) error { return h.hold.Unlock(ctx) }
