package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The limits of the duration of a detached hold.
const (
	MinDetachedDuration = time.Second
	MaxDetachedDuration = 30 * 24 * time.Hour
)

// DetachedOptions configures [Client.AcquireDetached]. A nil *DetachedOptions selects the defaults.
type DetachedOptions struct {
	// Try fails instead of waiting, as [Mutex.TryLock] does. Defaults to false.
	Try bool
	// Label and OverrideFreeze have the same meaning as in [MutexOptions]. A lease client ignores freezes.
	Label          string
	OverrideFreeze string
	// Build and Rollback also have the same meaning. A lease client returns [errors.ErrUnsupported] for them.
	Build    uint64
	Rollback string
	// ID makes the call idempotent. If a hold with this ID exists, or a concurrent call acquires one, the call renews
	// and returns that hold. The ID must be unique to the work, as that of a CI run is, and is at most 256 bytes
	// without control characters. See [Client.FindDetached] and [Client.CancelDetached]. Defaults to none.
	// Reusing a hold with another Build fails with [ErrConflict], and reusing a broken one with [ErrLost] until it is released.
	ID string
	// Backend is any text that identifies the backend, for [HoldKey.MatchesBackend]. Defaults to none.
	Backend string
	// Owner replaces the client's owner for this hold, so that a server can acquire locks on behalf of its callers.
	// Empty fields stay empty. Defaults to the client's owner.
	Owner Owner
}

// A DetachedHold is a hold that outlives its process. It lasts until it is released or expires. A break stops its renewals.
type DetachedHold struct {
	// Key identifies the hold, and contains the lock's name and the fencing token.
	Key HoldKey
	// Expires is the time until which the backend keeps the hold, by the clock of the process that set it. Nothing
	// stops the work at that time, so finish or renew the hold first.
	Expires time.Time
	// Reused reports that an earlier call with the same DetachedOptions.ID had acquired the hold.
	Reused bool
}

// AcquireDetached acquires the named mutex for the duration d, and returns a hold that outlives this client. Any
// process that has the key can call [Client.RenewDetached], [Client.AttachDetached] and [Client.ReleaseDetached].
// Use it for work that spans processes, such as the steps of a CI pipeline.
//
// It is the same lock as [Client.Mutex], with the same wait queue and fencing tokens. d counts from the grant, and
// is from 1 s to 30 days. On a SQL database or Redis, it is raised to the client's TTL. On ZooKeeper, and on
// etcd after a leader election, the next client that lists, watches or waits for the lock enforces the expiry.
//
// AcquireDetached returns the errors of [Mutex.Lock]. If an error
// comes with a Key, the hold may exist and could not be released; release it once the backend is reachable.
// A failed call with an ID can also leave a hold, because a concurrent call may rely on it; retry or cancel the ID.
// If such a call loses its session, it returns only once the backend can tell whether the ID was canceled, or ctx is done.
func (c *Client) AcquireDetached(ctx context.Context, name string, d time.Duration, opts *DetachedOptions) (hold DetachedHold, err error) {
	return c.AcquireAnyDetached(ctx, []string{name}, d, opts)
}

// AcquireAnyDetached is like [Client.AcquireDetached], but acquires whichever of the named mutexes is free first, as
// a [Pool] does. The key has its name.
func (c *Client) AcquireAnyDetached(ctx context.Context, names []string, d time.Duration, opts *DetachedOptions) (hold DetachedHold, err error) {
	holds := c.detachedHolds()
	r, err := holds.newRequest(names, d, opts)
	if err != nil {
		return hold, err
	}
	if !slices.ContainsFunc(names, func(name string) bool {
		return !alreadyHolds(ctx, c, driver.Queue{Space: driver.SpaceLock, Name: name})
	}) {
		return hold, fmt.Errorf("lock %q: %w", names[0], ErrDeadlock)
	}
	acquire := holds.acquireQueued
	r.wait = detach.WaitOf(ctx)
	if r.wait != nil {
		r.Try, acquire = true, holds.resume
	}
	r.canceled = holds.newCancellationCheck(ctx, r)
	if r.canceled != nil && (r.wait == nil || r.wait.Poll.IsZero()) {
		defer r.canceled.beginIfSlow(ctx)()
	}
	if !c.runInline(func() { hold, err = acquire(ctx, r) }) {
		return hold, ErrClosed
	}
	return hold, err
}

// RenewDetached makes a detached hold last for at least d from now. It never shortens the hold.
//
// Success proves that the lock has been held without interruption. If the hold has expired, or was released or
// broken, RenewDetached returns [ErrLost]. It retries through backend failures until ctx is done, and then returns
// [ErrUnavailable]; the hold then lasts at least as long as before. Other errors are [ErrInvalid], [ErrDenied] and
// [ErrClosed].
func (c *Client) RenewDetached(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	return c.detachedHolds().renew(ctx, key, d)
}

// ReleaseDetached releases a detached hold, and never a later hold of the same lock. It is idempotent: if the hold
// has already ended, it changes nothing and returns false. It retries and fails as [Client.RenewDetached] does,
// except that it never returns [ErrLost].
//
// If work is attached to the hold, ReleaseDetached stops it as [Client.Break] does, and waits until the work calls
// Unlock. If it does not, or its process is paused or unreachable, the wait lasts for about that client's TTL. If ctx is
// done first, the error is [ErrUnavailable]. The hold then stays in place, but can no longer be renewed.
func (c *Client) ReleaseDetached(ctx context.Context, key HoldKey) (released bool, err error) {
	return c.detachedHolds().release(ctx, key)
}

// AcquireDetached is like [Client.AcquireDetached], but waits as [LeaseMutex.Lock] does. It returns
// [errors.ErrUnsupported] on DynamoDB and Kubernetes, which do not expire leases themselves.
func (c *leaseCore) AcquireDetached(ctx context.Context, name string, d time.Duration, opts *DetachedOptions) (DetachedHold, error) {
	return c.AcquireAnyDetached(ctx, []string{name}, d, opts)
}

// AcquireAnyDetached is like [Client.AcquireAnyDetached].
func (c *leaseCore) AcquireAnyDetached(ctx context.Context, names []string, d time.Duration, opts *DetachedOptions) (DetachedHold, error) {
	holds := c.detachedHolds()
	r, err := holds.newRequest(names, d, opts)
	if err != nil {
		return DetachedHold{}, err
	}
	if r.Build != 0 || r.Rollback != "" {
		return DetachedHold{}, fmt.Errorf("%w: a lease client cannot store build numbers", errors.ErrUnsupported)
	}
	return holds.acquire(ctx, r, func(name string) (Locker[*Hold], error) {
		m, err := c.mutex(name, &LeaseMutexOptions{Label: r.Label})
		if err != nil {
			return nil, err
		}
		m.makeDetachable(r)
		m.template = m.mutexMode.meta
		return m, nil
	})
}

// RenewDetached is like [Client.RenewDetached]. It returns [ErrInvalid] for a key from a [Client].
func (c *leaseCore) RenewDetached(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	return c.detachedHolds().renew(ctx, key, d)
}

// ReleaseDetached is like [Client.ReleaseDetached]. It returns [ErrInvalid] for a key from a [Client].
func (c *leaseCore) ReleaseDetached(ctx context.Context, key HoldKey) (released bool, err error) {
	return c.detachedHolds().release(ctx, key)
}

func checkDetachedDuration(d time.Duration) error {
	if d < MinDetachedDuration || d > MaxDetachedDuration {
		return &InvalidError{Field: "duration", Problem: "must be from 1 second to 30 days"}
	}
	return nil
}
