package driver

import (
	"context"
	"errors"
	"strings"
	"time"
)

// Errors that a driver reports by wrapping them.
var (
	// ErrGone means that the store has confirmed that an entry is no longer in its queue. Leave and Ahead
	// return it.
	ErrGone = errors.New("entry no longer exists")

	// ErrSessionOver means that the store has ended the session and removed all of its entries. Any method
	// of a [Session] may return it.
	ErrSessionOver = errors.New("session ended")

	// ErrDenied means that the store rejected the credentials, or that they do not permit the call. Retrying
	// does not help.
	ErrDenied = errors.New("access denied")

	// ErrRefused means that the store rejected the request, for example because it is out of space. The
	// request was not applied and never will be. Retrying does not help until the cause is fixed. Connect,
	// Enter, Swap and Update return it.
	ErrRefused = errors.New("refused")

	// ErrSessionFull means that the session has reached the number of entries that the store can safely keep
	// for one session. Enter returns it without creating an entry.
	ErrSessionFull = errors.New("session is full")

	// ErrConflict means that a register does not match the entry that was passed to Swap.
	ErrConflict = errors.New("register has changed")

	// ErrLagging means that the client's server has not been receiving the store's changes. Renew may return it for a session
	// that it has extended nonetheless. Holds then continue, but a session that only waits is left to expire.
	ErrLagging = errors.New("the server lags")

	// ErrClosed means that the Store or its underlying client was closed.
	ErrClosed = errors.New("closed")
)

// A Store is one client's connection to a linearizable backend. Its methods must be safe for concurrent use.
type Store interface {
	// Engine returns the common name of the store, such as "etcd" or "zookeeper". It is for display only.
	Engine() string

	// Connect opens a new session and returns once the store has confirmed it. The context applies only to
	// opening the session, not to its lifetime.
	//
	// A Store has one live session at a time. After a session expires, Connect may be called shortly before
	// the old session is closed. A [Detacher] must support more.
	Connect(ctx context.Context) (Session, error)

	// List returns the entries in scope. The entries of each queue are ordered by revision, and the queues
	// are in no particular order.
	//
	// List is linearizable: it reflects every Enter and Leave that returned before it was called. The result
	// need not be a snapshot. However, if it omits an entry that was removed during the call, the values of
	// the entries ahead of that entry must be no older than the removal. RWMutex depends on this.
	//
	// Without Scope.Confirm, a weaker guarantee suffices, which is cheaper on ZooKeeper: the result reflects the Store's
	// own writes and confirmed reads, and every write that was ordered before them.
	List(ctx context.Context, scope Scope) ([]Entry, error)

	// Watch reports the entries in scope and every change to them until ctx is done, and then returns the
	// context's error. It returns another error only if retrying cannot help.
	//
	// Watch calls sink from one goroutine at a time, in this order: Reset, a Put for each entry, Synced, and
	// then Puts and Deletes as they occur. It may skip intermediate states, but not the final state. If it
	// may have missed changes, it starts again with Reset, and may report losses as [Journal.Follow] does. If
	// the backend is unreachable, it reports Lost and keeps retrying.
	Watch(ctx context.Context, scope Scope, sink func(Event)) error

	// Swap atomically creates, replaces or deletes the value of a register. The old argument is the
	// register's entry as returned by List, Watch or Swap. For an empty register, it has only Queue set. A
	// nil value deletes the entry. Swap returns the new entry, whose Revision is greater than that of any
	// earlier value, even if the register was deleted and recreated.
	//
	// If the register does not match old, Swap returns [ErrConflict] and the actual entry, as of some instant
	// after the call started. That entry has only Queue set if the register is empty, and is the zero Entry if
	// the driver does not know it.
	//
	// After [ErrRefused], the value was not written. After any other error the outcome is unknown: the write
	// may have been applied, or may still be applied shortly. However, a delayed creation must not undo a deletion that
	// starts after Swap has returned, unless the register is disposable.
	Swap(ctx context.Context, old Entry, value []byte) (Entry, error)

	// Close releases the resources that the Store opened. It is called after the session has been closed. It
	// does not close a client that the application provided.
	Close() error
}

// A Session is one live client's registration with the store. Its entries are removed when it ends. Its methods
// must be safe for concurrent use.
type Session interface {
	Life
	Line

	// Close removes the session's remaining entries and frees the driver's resources for it. It also ends the
	// session in the store, unless the session belongs to a client that the application provided.
	//
	// A nil error means that the store confirmed the removal or that the session had already ended. Even
	// after an error, the driver leaves nothing running, and Close may be called again. No other method is
	// called after Close.
	Close(ctx context.Context) error
}

// RenewalPacer is an optional interface for a [Session] whose store needs long to fail over. The more often a session is
// renewed, the more of its TTL remains when an outage begins.
type RenewalPacer interface {
	// RenewalInterval returns the time between the starts of successive renewals. The default and the maximum is a
	// quarter of the TTL. The result must be positive and must never change.
	RenewalInterval() time.Duration
}

// Life is the part of a [Session] that tracks and extends its lifetime.
type Life interface {
	// ID returns the session's ID in the format that the store's own tools display.
	ID() string

	// TTL returns how long the session is guaranteed to last from the start of a successful Renew, or of the
	// Connect that created it. It already accounts for any amount by which the store may expire the session
	// early. It is constant for the life of the session.
	TTL() time.Duration

	// Done returns a channel that is closed when the driver learns that the store has ended the session. The
	// channel may stay open while the backend is unreachable, because deadlines do not depend on it.
	Done() <-chan struct{}

	// Renew extends the session. Success proves that the store considered the session alive at some instant
	// after the call started. An error other than [ErrSessionOver] and [ErrLagging] proves nothing about the session.
	Renew(ctx context.Context) error
}

// Line is the part of a [Session] that operates on queues.
type Line interface {
	// Enter appends an entry with the given value to a queue. It returns the new entry and its predecessor,
	// if any, both as of one instant after the entry was created. If the driver has not read the
	// predecessor, only its Queue and ID are set. Such a predecessor is only a hint: it may be further ahead
	// in the queue, or already removed.
	//
	// After a lost reply, Enter uses the entry's identity to find out whether the entry was created. It
	// returns an error only if it knows that the entry does not exist and never will, or if ctx is done.
	// Package recipes passes a context that is canceled when the session ends. Close must remove any entry
	// whose outcome was still unknown at that point.
	Enter(ctx context.Context, queue Queue, value []byte) (own Entry, ahead *Entry, err error)

	// Ahead returns the predecessor of own, or nil if own is first. It returns [ErrGone] if own is not in
	// the queue.
	Ahead(ctx context.Context, own Entry) (*Entry, error)

	// Await blocks until other is removed from its queue or its Version changes. It sends no requests while
	// waiting, and changes to other entries do not wake it. It may return early, so the caller always
	// rechecks the queue. Await does not monitor the session.
	Await(ctx context.Context, other Entry) error

	// Update replaces the value of own, which keeps its position and its Revision. It returns the updated
	// entry, [ErrGone] or [ErrRefused]. If the reply is lost, it may return the underlying error, and the
	// call is safe to retry. Once an Update has succeeded, no earlier Update takes effect, even one that was
	// canceled and is still in flight.
	Update(ctx context.Context, own Entry, value []byte) (Entry, error)

	// Leave removes own if it is still the entry that Enter created. It never removes a different entry. It
	// returns [ErrGone] if the store reports that the entry does not exist. If the reply is lost, it may
	// return the underlying error. Package recipes then retries, and allows for an ErrGone that the first
	// attempt caused.
	//
	// Leave also removes an entry of another session if the entry was returned by List.
	Leave(ctx context.Context, own Entry) error
}

// An Advancer is a [Session] that combines Await and Ahead in one call. When a predecessor is removed, it can
// determine the next predecessor without a request. For other sessions, package recipes calls Await and then
// Ahead.
type Advancer interface {
	// Advance waits for ahead as Await does. It then returns the new predecessor of own, or nil if own is
	// first. As with Ahead, success means that own was in the queue at some instant after ahead was removed;
	// otherwise the error is [ErrGone]. Advance may return early with an entry that still exists.
	Advance(ctx context.Context, own, ahead Entry) (*Entry, error)
}

// A Queue identifies a queue, either by Space and Name under the driver's root, or by a Raw path that is shared
// with other programs.
type Queue struct {
	Space string // the family of recipes, such as SpaceLock
	Name  string // the name that the application specified
	Raw   string // a path in the store, used verbatim; if it is set, Space and Name are empty
}

// The spaces that package recipes uses. Each recipe has its own namespace, except that Mutex, RWMutex and
// Semaphore share SpaceLock. [Queue.IsRegister] distinguishes registers from queues of session entries.
const (
	SpaceLock     = "lock"     // holders and waiters of a Mutex, RWMutex or Semaphore
	SpaceRegister = "register" // Register values
	SpaceCounter  = "counter"  // registers that store counter values
	SpaceLimit    = "limit"    // registers that store semaphore limits
	SpaceLatch    = "latch"    // registers that store latch counts
	SpaceBarrier  = "barrier"  // registers that have a value while a barrier is set
	SpaceGroup    = "group"    // Group members
	SpaceOnce     = "once"     // callers that run a Once operation, with the key as the part name
	SpaceResult   = "result"   // registers with the results of a Once from v0.2.0 or earlier
	SpaceJob      = "job"      // registers that store the state of package job
	SpaceRate     = "rate"     // registers that store the state of package ratelimit
	SpaceRefused  = "refused"  // registers that list each rate limiter's most rejected keys

	SpaceItem  = "item"  // registers that store work queue items, one part per item
	SpaceClaim = "claim" // workers' claims, named like the claimed item
	SpaceTurn  = "turn"  // workers that are waiting for an item, named like the work queue

	SpaceWait       = "wait"        // waits during a freeze, and waits of callers that hold other locks, named like the lock
	SpaceFreeze     = "freeze"      // a register that stores all freezes
	SpaceHoldTime   = "hold-time"   // registers that store recent hold times
	SpaceBuild      = "build"       // registers that store the highest build number that each lock has admitted
	SpaceCanceled   = "canceled"    // registers that store the recently canceled IDs of detached holds
	SpaceJobControl = "job-control" // registers that store a job's pause and its request for a manual run

	SpaceInbox = "inbox" // requests to a session, named by the session's ID
	SpaceAct   = "act"   // registers that store the audit log

	SpaceRetention = "once-retention" // registers that store the options and the sweep of a Once with retention by age
	// SpaceRecord has a register for each key of such a Once, with a hexadecimal hash as the part name. There can be millions,
	// so a Scope selects them only if it names both this space and their object, and they are never watched. The space
	// sorts after all others, so that a range can exclude it.
	SpaceRecord = "~record"

	SpaceDoubleBarrier = "double-barrier" // participants that have entered or are waiting to enter
	SpaceRound         = "round"          // registers that store the rounds of double barriers

	SpacePartition = "partition" // Partition members
	SpaceShard     = "shard"     // shard holders, named by the Partition and the shard number
)

// PartSeparator separates an object's name from the name of one of its parts, in recipes that use a queue per
// part. Object names cannot contain it, so a part's full name identifies its object unambiguously.
const PartSeparator = "\x00"

// IsRegister reports whether q is a register, which stores a value, rather than a queue of session entries. The
// answer depends on q's space. A Raw queue is never a register. Drivers skip data of the wrong kind, which other
// programs may have written.
func (q Queue) IsRegister() bool {
	if q.Raw != "" {
		return false
	}
	switch q.Space {
	case SpaceLock, SpaceWait, SpaceGroup, SpaceOnce, SpaceTurn, SpaceInbox, SpaceDoubleBarrier, SpacePartition, SpaceShard:
		return false
	case SpaceClaim: // the claim with an empty item ID stores the queue's pause
		return strings.HasSuffix(q.Name, PartSeparator)
	}
	return true
}

// IsDisposable reports whether q is a register that may reappear after its deletion, because its value merely becomes irrelevant
// with time. A driver need not guard its creation against delayed requests.
func (q Queue) IsDisposable() bool {
	return q.Space == SpaceRate || q.Space == SpaceRefused || q.Space == SpaceHoldTime || q.Space == SpaceRecord
}

// A Scope selects queues. By default, it selects the queue called Name in Space. With Prefix, it selects every
// queue in Space whose name starts with Name, and an empty Space matches all spaces except SpaceRecord. With Raw, it
// selects only the queue at that path.
type Scope struct {
	Space  string
	Name   string
	Prefix bool
	Raw    string
	First  bool // for List: only the first entry of each queue is needed; the driver may return more
	Lazy   bool // for Watch: send nothing while idle, even though a silently broken connection may go unnoticed
	// Confirm means that the caller acts on the result of List, or on the first state of Watch, without a write that would fail
	// if it were stale. It must then be linearizable, even if that costs a commit.
	Confirm bool
	// Partial applies with Prefix. The driver may omit queues that the client may not read, except in the spaces that Needs lists,
	// separated by commas. Otherwise, such a queue causes ErrDenied, so that a result never seems to be complete when it is not.
	// If Space is empty and Name is not, the driver may omit all other spaces.
	Partial bool
	Needs   string
	// ID applies with First to a List of one queue. If it is set, the driver may instead return only the entry with this ID,
	// or nothing if there is none.
	ID string
	// Behind applies to a List of one queue. It is the ID of an entry of the Store's current session. Only
	// the entries behind that entry are needed, as of when it became first. The driver may return more
	// entries, or a later state.
	Behind string
	// IDsOnly applies to a List of one queue. Only the IDs of the entries are needed, in order, so Value may
	// be nil and Revision, Version, Session and Created may be zero. If a register's entry has the same ID as
	// before, and its Version is zero or unchanged, it has the same value.
	IDsOnly bool
	// PresenceOnly applies to Watch. For queues that are not registers, the caller needs to know only which
	// entries exist. The driver may then set only Queue and ID in a Put, and omit updates of an entry.
	// Registers are reported in full.
	PresenceOnly bool
	// Coalesce applies to Watch. While the scope is busy, the driver may wait up to this long before it reads
	// the new value of a register that it has already reported, and need not read it if the register is deleted
	// in the meantime. It does not delay new and deleted registers, or a change after a quiet period of this
	// length.
	Coalesce time.Duration
}

// Has reports whether s selects q.
func (s Scope) Has(q Queue) bool {
	if s.Raw != "" || q.Raw != "" {
		return s.Raw == q.Raw
	}
	if s.Prefix {
		return (s.Space == q.Space || s.Space == "" && q.Space != SpaceRecord) && strings.HasPrefix(q.Name, s.Name)
	}
	return s.Space == q.Space && s.Name == q.Name
}

// An Entry is one element of a queue.
type Entry struct {
	Queue Queue

	// ID identifies the entry within its queue. IDs are never reused.
	ID string

	// Revision is the store revision at which the entry was created: etcd's create revision or ZooKeeper's
	// czxid. It determines the order of the queue. A newly created entry may carry a later revision instead,
	// provided that no other entry of the queue could have been created in between.
	Revision uint64

	// Version is the store revision at which the value was last written. Initially it is the revision at
	// which the entry was created, or the later revision that Revision carries instead.
	Version uint64

	// Token is the fencing token of an entry that represents a lease (see [Leaser]), or of a [LeaseJoiner]'s entry in a
	// lock's queue, where it increases along the queue. Otherwise it is 0, and the token is derived from Revision.
	Token uint64

	// Pending means that a [LeaseJoiner]'s entry has not joined the lease yet, so it does not hold the lock even if it
	// is first. Its Token may still increase.
	Pending bool

	// Plain marks a plain lease, which package recipes presents ahead of a [LeaseJoiner]'s queue. Drivers never set it.
	Plain bool

	// SharesSession marks a detachable entry of an [EntryDetacher]. The other entries of its session may have other owners.
	SharesSession bool

	// Session is the ID of the session that owns the entry. It is empty if there is none or it is unknown.
	Session string

	// Value is the value that was passed to Enter, or arbitrary data if another program created the entry.
	// It is nil if the driver has not read it.
	Value []byte

	// Created is the creation time according to the store's clock, or zero if the store does not report it.
	Created time.Time

	// Alone may be set by Enter if the new entry was the only entry in its queue at some instant. It saves a
	// semaphore a call to List. Having no predecessor is not sufficient, because entries may have been
	// removed and added while the reply was in transit.
	Alone bool

	// Repeated is set by Enter if an earlier request of the same call may have created an entry that another client has removed.
	Repeated bool

	// Handle holds private data of the driver that returned the entry.
	Handle any
}

// An EventType is the type of an [Event].
type EventType int

// The event types. See [Store.Watch] for their order.
const (
	Reset   EventType = iota + 1 // discard all known entries; the current entries follow
	Put                          // an entry was created or changed
	Delete                       // an entry was removed; only Queue and ID are set
	Synced                       // all entries that existed at the last Reset have been reported
	Lost                         // the backend is unreachable; the known entries may be stale
	Reached                      // Journal only: all changes up to Position have been reported
)

// An Event is a notification from [Store.Watch] or [Journal.Follow].
type Event struct {
	Type  EventType
	Entry Entry
	Err   error // for Lost: the cause

	// At is when a Put or Delete happened, by the local clock, or zero if it has just happened. If After is not zero, the
	// change happened at some point between After and At.
	At, After time.Time

	// Only a Journal sets Position and Late.
	Position Position // for Reset: the position of the entries that follow; for Reached: the position reached
	Late     bool     // for Put and Delete: replayed from an unwatched period; for Reached: more replay follows

	// The cause of a Delete, if the store knows it. A Journal need not set Released, which is its default.
	SessionOver bool // the entry was removed because its session ended
	Released    bool // a client removed the entry
}
