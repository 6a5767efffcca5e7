// Package history records the events of a chaos run or a simulation. An event is something that a worker or the fault
// injector did or observed. All processes timestamp their events with the same monotonic clock.
package history

import "time"

// An EventType identifies what happened in an event.
type EventType string

// The events of an operation, in order. Locks, semaphores, elections and queue items are all requested,
// granted, held and released.
const (
	Called      EventType = "called"      // the request is about to be sent
	Granted     EventType = "granted"     // the request succeeded; Token is the fencing token
	Failed      EventType = "failed"      // the request was rejected or abandoned; Err is the reason, and Until a deadline that it missed
	Lost        EventType = "ended"       // the holder detected that the hold was lost; Err is the reason
	Downgrading EventType = "downgrading" // a write lock is about to be downgraded
	Downgraded  EventType = "changed"     // a write lock was downgraded to a read lock
	Upgraded    EventType = "upgraded"    // an upgrade of a read lock that started at Since returned; Err is set if it failed
	Published   EventType = "published"   // a Publish that started at Since returned; Err is set if it failed
	Extended    EventType = "extended"    // a renewal that started at Since extended a detached hold to Until
	Working     EventType = "working"     // a call to attach that started at Since has succeeded
	Attached    EventType = "attached"    // the context of a hold attached at Since for TTL has ended; Until is its deadline, and Err a loss
	Abandoned   EventType = "abandoned"   // a detached hold was left to expire
	Release     EventType = "release"     // the hold is about to be released
	Released    EventType = "released"    // the release returned; Err is set if its outcome is uncertain
)

// The other events.
const (
	Opening EventType = "opening" // a holder is about to read a fenced register with Token
	Opened  EventType = "opened"  // the read returned Value, or was rejected with Err
	Writing EventType = "writing" // a holder is about to write Value to a fenced register with Token
	Wrote   EventType = "wrote"   // the write succeeded, or was rejected with Err

	Asking   EventType = "asking"   // an operator is about to send a release request
	Breaking EventType = "breaking" // an operator is about to break the entry with Token; ID is the owner's process

	Canceling EventType = "canceling" // the detached holds and waiters with ID are about to be canceled
	Canceled  EventType = "canceled"  // the cancellation that started at Since released the locks IDs, and evicted N waiters
	Remaining EventType = "remaining" // after that cancellation, N entries had ID; IDs are those that also existed before it
	Evicting  EventType = "evicting"  // the only call with ID was seen waiting, and is about to be canceled
	Retired   EventType = "retired"   // a caller's release of ID, which started at Since, has succeeded, and no request with ID follows

	Queued  EventType = "queued"  // the store had the detached waiter ID of a caller's operation from Since until T
	Stored  EventType = "stored"  // the store had a valid detached hold from Since until T; Op is set if it has no ID
	Blocked EventType = "blocked" // an entry of the process has been next after an expired hold since Since

	Frozen     EventType = "frozen"     // the freeze of target Name has returned; Until is set if it expires
	Unfreezing EventType = "unfreezing" // the freeze of target Name is about to be ended
	Searched   EventType = "searched"   // a search for deadlocks has ended, and there were about N nested waits

	Resetting EventType = "resetting" // a job is about to be reset; ID is its next tick

	Putting EventType = "putting" // item ID is about to be put into a queue
	Put     EventType = "put"     // the put returned; Err is set if its outcome is uncertain

	SawLeader EventType = "saw"       // an observer saw the leader of term Token
	Unhealthy EventType = "unhealthy" // failed health checks have canceled the work of term Token
	Shadowed  EventType = "shadowed"  // shadow mode has admitted a request for N tokens

	Started  EventType = "started"  // the process started, with the given PID
	Session  EventType = "session"  // the process opened session ID
	Ended    EventType = "ended"    // the process considers session ID over
	Stalled  EventType = "stalled"  // the process was not running from Since until T
	Ran      EventType = "ran"      // the function of a Once is running for key ID, in the session IDs[0]
	Finished EventType = "finished" // work has ended that the worker's own check Name applies to
	LongHold EventType = "keeping"  // the process started a long hold, which a fault can target
	Stopped  EventType = "stopped"  // the process is exiting; Err and Leaked report errors and leaked goroutines

	Interrupted EventType = "interrupted" // a lockctl command exited before it was stopped; Err is its exit status

	FaultBegin    EventType = "begin"   // fault Name started; Proc is set if it is expected to interrupt that process
	FaultEnd      EventType = "end"     // fault Name ended
	Killed        EventType = "killed"  // the process was killed after T
	Paused        EventType = "paused"  // the process was paused from Since until T
	Expire        EventType = "expire"  // the harness is about to terminate the process's session
	Expired       EventType = "expired" // the backend confirmed the termination before T
	ServerResumed EventType = "woken"   // a paused server resumed between Since and T; see pauseMember
	Resynced      EventType = "renewed" // a server that had lost data was resynchronized; Err describes the difference
	ClockStepped  EventType = "stepped" // the store's wall clock is about to move by Step
	Healed        EventType = "healed"  // all faults have ended, and a majority of the servers is ready
	Recovered     EventType = "served"  // every loop has made progress since Healed
	Note          EventType = "note"    // a free-form note for the report
	Violation     EventType = "wrong"   // the harness or a worker detected a violation; Err describes it
)

// The kinds of objects.
const (
	Mutex       = "mutex"
	Lease       = "lease"  // a mutex of a lease client, which has no session
	Writer      = "writer" // a writer of a read-write lock
	Reader      = "reader" // a reader of a read-write lock
	Semaphore   = "semaphore"
	Election    = "election"
	Detached    = "detached" // a detached hold, which lasts until Until even if its process exits
	Combined    = "combined" // a lock that is acquired in every way; each operation has the kind of its hold
	Batch       = "batch"    // mutexes that are acquired in bursts and by a Multi; each operation has the kind Mutex
	Queue       = "queue"
	Limiter     = "limiter"
	Counter     = "counter"
	Once        = "once"
	Shard       = "shard"
	Seized      = "seized"   // a mutex that operators break and send release requests to
	Operator    = "operator" // an operator who breaks a lock and sends release requests to it
	Group       = "group"
	GroupRead   = "view"  // a read of a group's members
	Round       = "round" // a round of a double barrier
	Barrier     = "barrier"
	BarrierWait = "passer" // a wait for a barrier to be lifted
	Latch       = "latch"
	LatchWait   = "awaiter" // a wait for a latch to open
	Job         = "job"
	Register    = "register"
	Freezer     = "freezer" // an operator who freezes the locks under FrozenPrefix; it records no operations
	Nested      = "nested"  // locks that are acquired within each other; it records no operations
)

// The operations on barriers and latches, which are stored in an event's ID.
const (
	Set       = "set"
	Lift      = "lift"
	CountDown = "count down"
	Remove    = "remove"
)

// The values of an event's Via that affect the checks.
const (
	ViaMulti         = "Multi"                       // the grant is recorded only when all locks are held
	ViaOverride      = "OverrideFreeze"              // freezes do not apply
	ViaDetachedLease = "LeaseClient.AcquireDetached" // likewise
	ViaAck           = "Work.Ack"                    // Work returns only when the previous item's acknowledgment has ended
	ViaNow           = "BreakNow"                    // the break does not wait, so it permits an overlap
	ViaRollback      = "Rollback"                    // the build number may decrease

	ViaPoll            = "poll"             // a caller of the lock API polls
	ViaBlockingRequest = "blocking request" // a caller of the lock API waits with only an ID
)

// ProcessFault is the Kind of faults that affect only the process Proc. They can overlap, so their FaultEnd events
// have the same Kind and Proc, and the time of FaultBegin in Since.
const ProcessFault = "process"

// ClientFault is the Kind of faults that leave the servers and the links between them intact.
const ClientFault = "clients"

// ExpireSession is the name of the fault that terminates a live session.
const ExpireSession = "expire-session"

// Disconnect is the name of the simulator's fault that fails all requests of a process.
const Disconnect = "disconnect"

// SteadyPrefix starts the names of the locks that one worker holds throughout, while the others wait.
const SteadyPrefix = "steady-"

// FrozenPrefix starts the names of the locks that are frozen periodically.
const FrozenPrefix = "zero-degrees/"

// PauseLeader is the name of the fault that pauses the leader.
const PauseLeader = "pause-leader"

// StaleToken is the Err of a register access that was rejected because of a stale fencing token.
const StaleToken = "stale token"

// An Event is one line of a history.
type Event struct {
	T         time.Duration `json:"t"`              // the time of the event; see Now
	Proc      string        `json:"proc,omitempty"` // the process, such as w1.2 for the second process of worker w1
	Loop      string        `json:"loop,omitempty"` // the goroutine within the process, such as mutex/hot/0
	Op        int64         `json:"op,omitempty"`   // the operation's sequence number within its process
	Type      EventType     `json:"what"`
	Kind      string        `json:"kind,omitempty"`
	Name      string        `json:"name,omitempty"`
	Via       string        `json:"via,omitempty"` // how a Combined lock is acquired, such as TryLock
	Token     uint64        `json:"token,omitempty"`
	N         int           `json:"n,omitempty"` // permits, rate-limit tokens, an increment, or an item's attempt number
	Value     int64         `json:"value,omitempty"`
	ID        string        `json:"id,omitempty"`
	IDs       []string      `json:"ids,omitempty"`    // the members of a pool, or those that a read of a group returned
	Build     uint64        `json:"build,omitempty"`  // the caller's build number
	Newer     uint64        `json:"newer,omitempty"`  // for Failed: the build that superseded the caller on the lock Name
	Reused    bool          `json:"reused,omitempty"` // another call with the same ID had acquired the detached hold
	Keyed     bool          `json:"keyed,omitempty"`  // for Failed: the error came with the key of a detached hold
	Since     time.Duration `json:"since,omitempty"`
	Until     time.Duration `json:"until,omitempty"`
	TTL       time.Duration `json:"ttl,omitempty"` // for Started: the process's longest TTL, if the processes differ
	Step      time.Duration `json:"step,omitempty"`
	PID       int           `json:"pid,omitempty"`
	Err       string        `json:"err,omitempty"`
	Abandoned bool          `json:"abandoned,omitempty"` // the caller's own context had ended when the operation failed
	Leaked    []string      `json:"left,omitempty"`
}

// A Recorder is the history as one process sees it. Its methods must be safe for concurrent use.
type Recorder interface {
	// Add records an event. T defaults to Now, and Proc to the recorder's process.
	Add(e Event)
	// Now returns the time on the clock that all processes of the run share.
	Now() time.Duration
	// Wall returns the true wall-clock time, even if the process's clock is shifted.
	Wall() time.Time
}

// The Once called AgedOnce retains results for OnceRetention. Any other has the default options.
const (
	AgedOnce      = "charge"
	OnceRetention = 10 * time.Second
)
