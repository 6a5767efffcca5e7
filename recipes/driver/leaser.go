package driver

import (
	"bytes"
	"context"
	"errors"
	"time"
)

// ErrTaken is returned by [Leaser.Acquire] and [LeaseJoiner.JoinLease] when another owner holds the lease.
var ErrTaken = errors.New("lease is held by another owner")

// A Leaser is one client's connection to a lease store: a system that has no sessions or queues, but can grant a
// name to one owner for a limited time. Its methods must be safe for concurrent use.
//
// Expiry is measured by the store's clock. If a call fails with an error that this package does not define, the
// request may have been applied or may still be applied later. Package recipes then retries with the same ID, or
// waits until any effect of the request has expired.
type Leaser interface {
	// Engine returns the common name of the store, such as "postgres". It is for display only.
	Engine() string

	// Acquire grants the lease to lease.ID for ttl from now, if the name is free or its lease has expired. If
	// the same ID already holds the lease, Acquire renews it and keeps its fencing token. It also keeps the
	// stored Value if that is newer (see [Supersedes]).
	//
	// Acquire returns the lease with its fencing token, or [ErrTaken] and whatever the store reports about the
	// current lease. The returned ID may be the requested ID with a suffix, and identifies the lease from
	// then on. Release accepts either ID.
	Acquire(ctx context.Context, lease Lease, ttl time.Duration) (Lease, error)

	// Renew extends the lease to ttl from now and replaces its Value. If lease.ID no longer holds the lease,
	// Renew changes nothing and returns [ErrGone]. It may renew an expired lease that no other owner has
	// acquired since.
	//
	// A delayed or duplicated renewal must not restore an older Value (see [Supersedes]). A delayed Acquire
	// can grant a broken lease to the same ID again, with a new fencing token. Renew with the old token must
	// then return ErrGone.
	//
	// Neither Renew nor Acquire should move the expiry of the caller's lease earlier; see [VariableTTL].
	Renew(ctx context.Context, lease Lease, ttl time.Duration) error

	// Release releases the lease if lease.ID holds it, and returns [ErrGone] otherwise. It never releases
	// another owner's lease.
	Release(ctx context.Context, lease Lease) error

	// Reassign changes the ID of a lease to id, so that its owner can no longer renew it. The lease keeps its fencing token
	// and its Value, and expires no earlier than it would have. If lease.ID does not hold the lease, Reassign changes
	// nothing and returns [ErrGone]. The lease comes from List, and may belong to another client.
	Reassign(ctx context.Context, lease Lease, id string) error

	// List returns the unexpired leases in scope, in any order. It uses only the scope's Name and Prefix.
	List(ctx context.Context, scope Scope) ([]Lease, error)

	// Close releases the resources that the Leaser opened.
	Close() error
}

// VariableTTL is an optional interface for a [Leaser] whose leases can take a different TTL with each request. The
// driver promises that once Acquire or Renew has succeeded, no earlier request for the same ID shortens the lease,
// however late it arrives. TTLs of up to 30 days must work. There are two ways to keep the promise:
//
//   - A store that expires leases itself never moves an expiry earlier. Renew, and Acquire by the ID that holds the
//     lease, set it to the later of the current expiry and ttl from now.
//   - A store whose clients observe the expiry rejects a request once the lease has a newer version. A new request
//     replaces the TTL, so the caller must not send a TTL that ends before the time that it relies on.
//
// Without this interface, package recipes sends the same TTL with all requests for one ID.
type VariableTTL interface {
	// VariableTTL reports whether the driver makes this promise. The result must never change.
	VariableTTL() bool
}

// RevisionPrefix is the prefix of every Value that replaces a lease's initial Value. It is followed by a
// fixed-width counter, so newer values sort after older ones in byte order.
const RevisionPrefix = `{"revision":"`

// Supersedes reports whether a is a newer lease Value than b. A store that cannot reject delayed requests must
// keep the stored value if it supersedes the value in the request.
func Supersedes(a, b []byte) bool {
	return bytes.HasPrefix(a, []byte(RevisionPrefix)) && bytes.Compare(a, b) > 0
}

// A ReleaseWatcher is a [Leaser] that can notify waiters when a lease is released. Package recipes polls other
// Leasers, and always polls to detect expiry.
type ReleaseWatcher interface {
	// Releases returns a channel that receives a value when the named lease may have been released. Releases
	// in quick succession may be coalesced. The call returns once the subscription is active, so no later
	// release is missed. The channel is closed when ctx is done or when notifications may have been lost.
	Releases(ctx context.Context, name string) (<-chan struct{}, error)
}

// Prompt is an optional interface for a [Leaser] or [Session]. It lets a driver promise that Acquire and Release
// (for a Session, Leave) return as soon as their context is done, regardless of network conditions. Package
// recipes then calls them in the caller's goroutine. Otherwise it uses a separate goroutine, so that the caller
// can stop waiting.
type Prompt interface {
	// Prompt reports whether the driver makes this promise. The result must never change.
	Prompt() bool
}

// A Lease is the exclusive right to a name for a limited time.
type Lease struct {
	Name string
	// ID identifies the hold. Package recipes never reuses an ID.
	ID string
	// Token is the fencing token. It is nonzero and greater than that of every earlier lease on the name,
	// including released and expired leases. Stores without fencing tokens leave it 0.
	Token uint64
	// Value is the data that the owner stores in the lease.
	Value []byte
	// Created is the acquisition time according to the store's clock, if the store reports it.
	Created time.Time
	// Left is the time remaining until expiry as of the store's reply, if the store reports it.
	Left time.Duration
	// Due is the expiry time according to the owner's clock. It is set by stores in which each client must
	// observe for itself that a lease is not being renewed. Due never grants a lock. TryLock uses it only to
	// decide whether to wait for Left to elapse.
	Due time.Time
	// Detached is set in a call of Renew for a detached hold, which another process may have acquired.
	Detached bool
	// MaxTTL, if positive in a call of Renew, is the longest TTL of any request with this ID and Value. If the lease has that
	// Value and more time left, the store's clock was set back, and the store may shorten the lease to MaxTTL.
	MaxTTL time.Duration
}
