package driver

import (
	"context"
	"time"
)

// A Detacher is a [Store] in which a lock's entry can outlive its client, and still expires. Package recipes gives each
// such entry its own session, so a Detacher must support several live sessions at a time.
type Detacher interface {
	// Detach is called for one of the store's live sessions, whose only entry is about to be passed to Extend. From then
	// on, neither renewing nor closing the session may end an entry that Extend has extended. It sends no requests.
	Detach(session string)

	// Extend makes an entry last for at least ttl from now, and replaces its value. The entry comes from List, and may
	// have been created by another client.
	//
	// Neither Extend nor a late copy of its request may bring the expiry forward, or replace the value from a call with
	// a greater sequence. A sequence is below 10^12, and greater than any session's number of updates.
	//
	// Extend returns [ErrGone] if the entry has ended. It may return [ErrConflict] if the entry has changed since it was
	// listed. It is safe to retry.
	Extend(ctx context.Context, e Entry, value []byte, ttl time.Duration, sequence uint64) error

	// Remove removes an entry that List returned, as Leave does, and ends its detached session. It returns [ErrGone] if
	// the entry has ended.
	Remove(ctx context.Context, e Entry) error
}

// A LeaseDetacher is a [Leaser] that supports detached holds. The store must expire leases itself, and never move an
// expiry earlier; see [VariableTTL]. Any client must be able to renew and release a lease, given its ID and token.
type LeaseDetacher interface {
	// DetachesLeases reports whether the driver makes this promise. The result must never change.
	DetachesLeases() bool
}
