package driver

import (
	"context"
	"time"
)

// A Detacher is a [Store] in which a lock's entry can outlive its client, and still expires. Package recipes gives each
// such entry its own session, so a Detacher must support several live sessions at a time, unless it is an [EntryDetacher].
type Detacher interface {
	// Detach is called for one of the store's live sessions, whose only entry is about to be passed to Extend. From then
	// on, neither renewing nor closing the session may end an entry that Extend has extended. It sends no requests.
	Detach(session string)

	// Extend makes an entry last for at least ttl from now, and replaces its value. The entry comes from List, and may
	// have been created by another client. The value is a JSON object, to which the driver may add fields.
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

// DetachableMark starts the mark in the ID of an entry that is detached, or will be once it holds its lock. Eight
// hexadecimal digits follow. No other ID contains it.
const DetachableMark = "--de"

// A DetachableEnterer is a [Session] of a [Detacher] that distinguishes the entries that may later be passed to Extend. For
// other sessions, package recipes calls Enter.
type DetachableEnterer interface {
	// EnterDetachable is like Enter, but includes mark in the entry's ID; see [DetachableMark].
	EnterDetachable(ctx context.Context, queue Queue, value []byte, mark string) (own Entry, ahead *Entry, err error)
}

// An EntryDetacher is a [Detacher] whose Extend and Remove affect only the entry, and not its session. Package recipes then
// creates detachable entries in the client's usual session.
type EntryDetacher interface {
	// DetachesEntries reports whether the driver makes this promise. The result must never change.
	DetachesEntries() bool
}

// A Reaper is a [Detacher] whose store can keep an entry from EnterDetachable for too long. Package recipes calls Reap
// whenever it lists, watches or waits for such an entry.
type Reaper interface {
	// Reap removes an entry that has expired, or whose session ended before it was extended. Observers see that as the end
	// of a session. It never removes an entry that Extend has extended in the meantime. The entry may be unread.
	//
	// Reap returns [ErrGone] if the entry no longer exists, and otherwise how long to wait before the next call.
	Reap(ctx context.Context, e Entry) (next time.Duration, err error)
}
