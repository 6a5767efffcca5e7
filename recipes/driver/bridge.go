package driver

import (
	"context"
	"time"
)

// JointLeasePrefix starts the ID of every joint lease; see [LeaseJoiner].
const JointLeasePrefix = "queue-"

// JointTokens is the number of consecutive fencing tokens, starting at [Entry.Token], that belong to an entry of a
// [LeaseJoiner]. Lease stores count tokens in microseconds, so a larger number could make tokens outrun the clock.
const JointTokens = 32

// A LeaseJoiner is a [Session] whose locks are shared with the clients of a [Leaser], which know nothing about queues.
//
// The queue orders the entries, and the lease excludes the other clients. The entries of a lock's queue hold the lock's
// lease together, as a joint lease, which lasts at least as long as their sessions. Any other lease is a plain lease.
// An entry may be granted only after it has joined the joint lease. This applies only to queues in [SpaceLock].
type LeaseJoiner interface {
	// Joined reports whether own belongs to the joint lease, as of the session's last read of its queue, and if so
	// returns it with its fencing token. It sends no requests.
	Joined(own Entry) (joined Entry, ok bool)

	// JoinLease adds own to the joint lease, and acquires that lease if the lock is free. It returns the entry with its
	// fencing token, which is greater than that of every earlier plain lease. It is safe to retry.
	//
	// JoinLease returns [ErrTaken] while a plain lease or a guarded transaction excludes the entry, and [ErrGone] if own
	// is not in the queue.
	JoinLease(ctx context.Context, own Entry) (Entry, error)

	// OnLeaseLost sets the function that Renew calls for each entry that has lost its joint lease, for example because a
	// lease client has broken it, and for each entry of any queue that has vanished. Only the entry's Queue and ID are set.
	// OnLeaseLost is called before the first Renew.
	OnLeaseLost(f func(own Entry))

	// NoticeDelay returns how long other sessions may take to see a new entry in their inboxes.
	NoticeDelay() time.Duration

	// Deliver adds an entry to another session's inbox. Unlike one from Enter, it outlives the caller's session: it stays
	// until the other session's watch has reported it, or that session ends. Deliver returns nil if it has already ended.
	Deliver(ctx context.Context, session string, value []byte) error
}

// A FailoverDetector is a [Session] of a store that can have two primaries during a failover. The old primary may then
// grant a lock with a fencing token that is greater than those of the entries that still wait on the new one.
type FailoverDetector interface {
	// PredatesFailover reports whether own may have been created on another server than the one that last renewed the
	// session. Package recipes replaces such an entry instead of granting it. PredatesFailover must not block.
	PredatesFailover(own Entry) bool
}
