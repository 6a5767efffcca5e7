package txstore

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Errors that Ops report, in addition to those of package driver.
var (
	// ErrDuplicate means that an Enter was executed before, and that its entry does not exist.
	ErrDuplicate = errors.New("duplicate request")
	// ErrGuarded means that a guarded transaction keeps an entry in its queue.
	ErrGuarded = errors.New("a transaction that called Guard is still open")
	// ErrCursorExpired means that the log may lack changes after a cursor, or has more than MaxChanges of them.
	ErrCursorExpired = errors.New("the change log no longer covers the cursor")
)

// Limits of Ops.
const (
	// MaxLoggedValue is the size in bytes above which the log omits a register's value.
	MaxLoggedValue = 4096
	// MaxChanges is the largest number of changes in a Batch.
	MaxChanges = 50_000
	// MaxAhead is the largest number that State.Ahead reports.
	MaxAhead = 100
	// MaxLanes is the number of Enter requests that a session can have in flight.
	MaxLanes = 32
	// MaxKeys is the largest number of keys in a call of Probe.
	MaxKeys = 500
)

// Ops are the operations of one backend. They must be safe for concurrent use.
//
// Each operation is atomic and linearizable. A client that pauses during one must not block other clients, so each
// should be a single request. Any write may arrive late or twice. An implementation should not resend one itself,
// because the copy would report a conflict with the original.
//
// Every write takes a new revision. Revisions are below 2^51, and are greater than those of all completed writes, if
// possible even after data loss: they follow the clock, in units of 10 µs. Every change of an entry or register is
// logged, and announced with a [Hint] unless the request is quiet.
//
// Operations that take a session return [driver.ErrSessionOver], and change nothing, if it is expired or missing. Other
// errors are those of package driver: an error that it does not define means that the outcome is unknown.
type Ops interface {
	ItemOps

	// OpenSession creates a session that expires after ttl.
	OpenSession(ctx context.Context, session string, ttl time.Duration) error

	// Renew makes the session last for at least ttl from now, and extends the joint leases of which its entries are members to
	// at least the same time. A late request with a shorter TTL shortens neither. TTLs of up to 30 days must work, here and
	// in OpenSession.
	//
	// Renew records the time that is left as the session's TTL. If a later call finds more than that left, the clock was set
	// back, and it takes the excess off the session and its leases.
	Renew(ctx context.Context, session string, ttl time.Duration) (Renewal, error)

	// EndSession expires a session for good, removes some of its entries as Leave does, and deletes the session once it
	// has none. It skips guarded entries. It works even if only the entries exist. If ifExpired is set and the session
	// is alive, it changes nothing and reports done. On a read-only backend it returns a permanent error.
	EndSession(ctx context.Context, session string, ifExpired bool) (removed int, done bool, err error)

	// Enter appends an entry to a queue, and returns its position.
	//
	// The backend stores the highest Sequence of each of a session's lanes, so that a late or duplicated request cannot
	// recreate an entry. If the request's is not higher, Enter changes nothing, and returns the position of the entry with
	// that ID or else ErrDuplicate. It stores the Sequence even if it then fails with driver.ErrOccupied.
	//
	// In a lock's queue, the new entry's Token is the largest of the clock in microseconds, the lease's token plus 1, and
	// the last entry's token plus driver.JointTokens. Enter then tries to join the lease, as Join does.
	Enter(ctx context.Context, request Enter) (Position, error)

	// Locate returns the position of an entry, or driver.ErrGone. It does not write.
	Locate(ctx context.Context, session string, key Key) (Position, error)

	// Join makes an entry of a lock's queue a member of the joint lease, and returns it, or driver.ErrGone:
	//
	//  1. The lease is joint if any entry of the queue is a member, whether or not it has expired. If it is not joint and
	//     is held, Join returns driver.ErrTaken.
	//  2. If the lease is free, Join acquires it with a new ID, which is driver.JointLeasePrefix, the entry's ID, a hyphen
	//     and a new revision, and with the first entry's value. If the lease's last token is not below the first entry's,
	//     it gives all entries new tokens in order, starting as Enter would in an empty queue.
	//  3. It raises the lease's token to the last of the entry's driver.JointTokens tokens, and the lease's expiry to the
	//     session's. A concurrent Renew must not leave the session with a later expiry than the lease.
	//
	// Join never waits for a guarded transaction, and returns ErrTaken if one keeps it from raising the token. A change of
	// an entry's Lease or Token is logged, but does not change its Version.
	Join(ctx context.Context, session string, key Key) (Row, error)

	// Update replaces an entry's value, and returns the entry, or driver.ErrGone. It changes nothing unless sequence is
	// greater than in all earlier updates of the entry. If the entry is first and a member, the lease gets the value too.
	Update(ctx context.Context, session string, key Key, sequence uint64, value []byte) (Row, error)

	// Leave removes an entry of any session. If there is none, it returns ErrSessionOver if the caller's session is
	// over, and otherwise driver.ErrGone. It returns ErrGuarded instead of waiting for a guarded transaction.
	//
	// If the entry was the last member of a joint lease, Leave releases the lease as driver.Leaser does, including the
	// notification. If members remain, the lease gets the first entry's value, and should not outlast the members'
	// sessions by more than one of their TTLs. If the entry was the first member, the lease's token increases by 1 unless it
	// is guarded, so that a lease client's break of that entry cannot hit the next.
	Leave(ctx context.Context, session string, key Key) error

	// Complete deletes a register and then removes an entry, if it exists, from a queue that is not a lock's. It returns
	// driver.ErrConflict, and changes nothing, if the register does not match. Both queues have the same Name.
	Complete(ctx context.Context, key Key, register Write) error

	// Swap writes a register, and returns the new Version and Created, which is the time of the write. If the register
	// does not match, it returns the register's row, which is zero if the register is empty, and driver.ErrConflict.
	Swap(ctx context.Context, write Write) (Row, error)

	// Delete applies at most driver.MaxBatch deletions of distinct registers, and reports which of them matched.
	Delete(ctx context.Context, writes []Write) (deleted []bool, err error)

	// Get returns a register's row, which is zero if the register is empty.
	Get(ctx context.Context, register driver.Queue) (Row, error)

	// Read returns the entries and registers in scope. It uses the scope's Space, Name and Prefix, and may use First.
	Read(ctx context.Context, scope driver.Scope) (Snapshot, error)

	// Count returns the number of registers in a scope that has Space and Prefix set. It may stop counting at twice the
	// limit.
	Count(ctx context.Context, scope driver.Scope, limit int) (int, error)

	// Probe returns the state of each entry or register.
	Probe(ctx context.Context, keys []Key) ([]State, Expiries, error)

	// Changes returns the changes in scope after a cursor from Read or Changes, or ErrCursorExpired. A cursor should stay
	// valid for at least 15 s, and must be invalid if the backend may have lost writes since.
	Changes(ctx context.Context, scope driver.Scope, cursor string) (Batch, error)

	// Evicted returns the entries of locks' queues that EndSession has removed, as far as the log still shows. It may omit
	// the older ones beyond MaxChanges.
	Evicted(ctx context.Context) ([]Key, error)

	// Prune deletes old changes from the log. Writers call it every few seconds.
	Prune(ctx context.Context) error
}

// A RollbackDetector is an Ops that can prove that a restart or failover has undone a write.
type RollbackDetector interface {
	// Undone returns those of the given entries of locks' queues whose creation is missing from the log's history.
	Undone(ctx context.Context, entries []Key) ([]Key, error)
}

// A Key identifies an entry. For a register, only Queue is set.
type Key struct {
	Queue    driver.Queue
	Revision uint64
	ID       string
}

// A Row is a stored entry or register. A register has only Queue, Version, Value and Created.
type Row struct {
	Key
	Version uint64 // the revision at which Value was written
	Token   uint64 // 0 outside a lock's queue
	Session string
	Lease   string // the ID of the joint lease that the entry last joined, or ""
	Value   []byte
	Created time.Time
}

// A Write is a compare-and-swap of a register.
type Write struct {
	Register driver.Queue
	Old      uint64 // the expected Version, or 0 for an empty register
	Value    []byte // nil deletes the register
	Quiet    bool   // send no hint
	// TTL, if positive, is how long the value lasts. It is set only for Swap, and only if [Store.Expires] reports true.
	// Changes must report the expiry as a deletion.
	TTL time.Duration
	// Until, if not zero, makes the whole request fail with ErrExpired once the server's clock has passed it. It is set only if
	// a Swap, CreateItems or SwapItems creates a register, and is the same for all writes of a request.
	Until time.Time
}

// Enter is the request of Ops.Enter.
type Enter struct {
	Session  string
	Lane     int // from 0 to MaxLanes-1
	Sequence uint64
	Queue    driver.Queue
	ID       string
	Value    []byte
	Quiet    bool // send no hint

	// Claim, if not nil, replaces the value of a register with the same Name as Queue, which is not a lock's. The register
	// gets the entry's revision and time, and is logged after it. Enter changes neither, and returns driver.ErrConflict if the
	// register does not match, or else driver.ErrOccupied if the queue has an entry. Claim.Quiet is unused.
	Claim *Write
}

// A Position describes an entry and its surroundings at one instant.
type Position struct {
	Own   Row    // its Value may be omitted
	Ahead *Row   // the predecessor, or nil
	Last  bool   // no entry is behind Own; only Enter needs to set it
	Lease string // the ID of the lock's lease, even if it has expired; "" if it has none or the queue is not a lock's

	repeated bool // see driver.Entry.Repeated
}

// Expiries describes the sessions of a backend at one instant.
type Expiries struct {
	// Expired lists the sessions that are expired but not deleted. For Read and Probe, it also lists the missing sessions
	// of the entries that they found, which exist only if the data was damaged.
	Expired []string
	// Next is the time until the next live session expires, or 0 if there is none.
	Next time.Duration
}

// A Renewal is the result of Ops.Renew.
type Renewal struct {
	Expiries
	Lost    []Row // the session's entries that have a Lease, but are no longer members; only Key and Lease are needed
	Entries []Key // all of the session's entries; only those that are added or removed during the call may be wrong
	Inbox   bool  // the queue in driver.SpaceInbox that is named after the session has entries
}

// A Snapshot is the result of Ops.Read.
type Snapshot struct {
	Expiries
	Rows   []Row  // the entries of each queue are ordered by revision
	Cursor string // Rows reflect exactly the changes up to this cursor
	Lease  string // as in Position, if the scope is one lock's queue
}

// A State is an element of the result of Ops.Probe.
type State struct {
	Version uint64 // 0 if the entry is gone or the register is empty
	Ahead   int    // the number of entries ahead, at most MaxAhead
}

// A Batch is the result of Ops.Changes.
type Batch struct {
	Expiries
	Changes []Change // a change follows all changes that were complete when it began
	Cursor  string
}

// A ChangeKind is the kind of a Change.
type ChangeKind string

// The kinds of changes.
const (
	Put    ChangeKind = "put"    // an entry or register was created or changed
	Delete ChangeKind = "delete" // an entry or register was removed
	Expire ChangeKind = "expire" // EndSession removed an entry
)

// A Change is a record in the log.
type Change struct {
	Kind ChangeKind
	// Row is the result of a Put. A register's Value is nil if it exceeds MaxLoggedValue. For other kinds, only the Key
	// is needed, and for a register also a Version that is greater than the deleted one and less than the next.
	Row
	Replaces uint64        // the previous Version of a register, or 0
	Age      time.Duration // how long ago the change was made
}
