package recipes

import (
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An Event is one element of the sequence that [Client.Follow] yields.
type Event struct {
	Type EventType
	Hold HoldRecord // set for EventHold
	Act  Act        // set for EventAct
	Job  Object     // set for EventJob: the job's Name and State, for job.StateOf
	// Deadlock is set for EventDeadlock.
	Deadlock DeadlockRecord
	// Position is set for two event types. For EventReached, it is the position up to which all events have
	// been delivered. For EventBegun, it is the position of the snapshot that follows.
	Position Position
	Err      error // set for EventLost: the connection error
}

// An EventType identifies what an [Event] reports.
type EventType int

// The event types. See [Client.Follow].
const (
	// EventBegun starts a snapshot. It is followed by every holder and waiter that existed at Event.Position,
	// and then by the changes since that position.
	EventBegun EventType = iota + 1
	// EventHold reports that a hold was requested, granted, changed or ended. Event.Hold contains everything
	// known about the hold.
	EventHold
	// EventAct reports an operator action. The same action can be reported more than once.
	EventAct
	// EventJob reports that a job's state was written, for example when a run starts or ends.
	EventJob
	// EventSynced reports that the stream has caught up with the present. A hold that was reported before
	// EventBegun but not after it has ended, at an unknown time and for an unknown reason.
	EventSynced
	// EventReached reports that all events up to Event.Position have been delivered.
	EventReached
	// EventLost reports that the backend is unreachable. Client.Follow keeps retrying.
	EventLost
	// EventDeadlock reports that a deadlock has started or ended. Each snapshot repeats those that have not ended.
	EventDeadlock
)

// A Position is a point from which [Client.Follow] can resume. For stores that keep no change history, only
// At is set.
type Position struct {
	driver.Position
	// At is when the backend was at this position, by the local clock.
	At time.Time
}

// A Moment is the time of an event, by the observer's clock. If the event was observed as it happened, At is
// its time. Otherwise the event happened later than After and no later than At. The zero Moment means that
// the event has not happened.
type Moment struct {
	At    time.Time
	After time.Time // zero if At is exact
}

// IsZero reports whether the event has not happened.
func (m Moment) IsZero() bool { return m.At.IsZero() }

// Exact reports whether the event was observed as it happened, so that At is its exact time.
func (m Moment) Exact() bool { return m.After.IsZero() }

// An Ending describes how a hold or a wait ended.
type Ending string

// The possible values of HoldRecord.End.
const (
	EndReleased Ending = "released" // the holder released the lock, or the waiter stopped waiting
	EndBroken   Ending = "broken"   // the lock was broken; see HoldRecord.By
	EndSession  Ending = "session"  // the session was closed or expired
	EndDone     Ending = "done"     // a queue item was acknowledged, or a job run completed
	EndReturned Ending = "returned" // a queue item was returned to the queue
	EndDead     Ending = "dead"     // a queue item became a dead letter
	EndFailed   Ending = "failed"   // a job run failed, or a leader was unhealthy; see HoldRecord.Reason
	EndUnknown  Ending = "unknown"  // the end was not observed, or the store does not report the cause
)

// ReasonFrozen is the HoldRecord.Reason of a waiter that reached the front of the wait queue during a freeze.
// It never got the lock, although the record can have a time in Granted.
const ReasonFrozen = "gave way to a freeze"

// Like [ReasonFrozen], these are the reasons of a waiter that never got the lock. See MutexOptions.Build and [Pool].
const (
	ReasonSuperseded  = "superseded by a newer build"
	ReasonOtherMember = "acquired another member of its pool"
)

// ReasonUnconfirmed is the HoldRecord.Reason of a waiter whose session ended at the front of the wait queue, before it
// recorded the acquisition. Most likely it died or was cut off while waiting, but it may have
// held the lock briefly.
const ReasonUnconfirmed = "never confirmed the acquisition"

// ReasonDetached starts the HoldRecord.Reason of a detached hold that was released or has expired. Its last expiry
// follows, in RFC 3339 format.
const ReasonDetached = "detached until "

// A HoldRecord is the history of one hold, from the request to its end. Its strings were written by other
// processes; treat them as untrusted.
//
// Goroutines that pass a [Mutex] to each other within a process can appear as a single hold.
type HoldRecord struct {
	Kind    Kind   // the kind of lock, or KindQueue, KindPartition or KindOnce
	Name    string // the name of the object
	Part    string // the item ID, the shard number, or the key of a Once
	ID      string // together with Token, identifies the hold among all holds of the object
	Session string // the ID of the owner's session
	Owner   Owner
	Token   uint64 // the fencing token
	Shared  bool   // whether the hold is shared (a read lock)
	Permits int    // the number of permits, for a semaphore
	// Since is when the owner requested the hold, by the owner's or the backend's clock.
	Since time.Time
	// Granted is zero if the owner is still waiting or never acquired the lock. If End is EndUnknown, the
	// owner may have held the lock briefly without being observed.
	Granted Moment
	// Ended is zero while the owner is waiting or holding.
	Ended Moment
	End   Ending // how the hold ended, or "" if it has not
	// By is the owner that broke the lock, and Reason is why the lock was broken or the run failed, if known.
	By     Owner
	Reason string
}
