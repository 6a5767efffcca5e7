//go:build linux

// Package history records the events of a chaos run, one per line of JSON. An event is something that a
// worker or the fault injector did or observed. All processes timestamp their events with the machine's
// monotonic clock, which changes to the wall clock don't affect.
package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Now returns the machine's monotonic time, which is the same in all processes. It queries the kernel
// directly, so a simulated clock shift does not affect it.
func Now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err) // Linux always has this clock
	}
	return time.Duration(ts.Nano())
}

// Wall returns the wall-clock time. Like [Now], it queries the kernel directly.
func Wall() time.Time {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_REALTIME, &ts); err != nil {
		panic(err) // Linux always has this clock
	}
	return time.Unix(ts.Unix())
}

// An EventType identifies what happened in an event.
type EventType string

// The events of an operation, in order. Locks, semaphores, elections and queue items are all requested,
// granted, held and released.
const (
	Called     EventType = "called"   // the request is about to be sent
	Granted    EventType = "granted"  // the request succeeded; Token is the fencing token
	Failed     EventType = "failed"   // the request was rejected or abandoned; Err is the reason
	Lost       EventType = "ended"    // the holder detected that the hold was lost; Err is the reason
	Downgraded EventType = "changed"  // a write lock was downgraded to a read lock
	Release    EventType = "release"  // the hold is about to be released
	Released   EventType = "released" // the release returned; Err is set if its outcome is uncertain
)

// The other events.
const (
	Opening EventType = "opening" // a holder is about to read a fenced register with Token
	Opened  EventType = "opened"  // the read returned Value, or was rejected with Err
	Writing EventType = "writing" // a holder is about to write Value to a fenced register with Token
	Wrote   EventType = "wrote"   // the write succeeded, or was rejected with Err

	Asking   EventType = "asking"   // an operator is about to send a release request
	Breaking EventType = "breaking" // an operator is about to break the entry with Token; ID is the owner's process

	Frozen     EventType = "frozen"     // the freeze of target Name has returned
	Unfreezing EventType = "unfreezing" // the freeze of target Name is about to be ended
	Searched   EventType = "searched"   // a search for deadlocks has ended, and there were about N nested waits

	Resetting EventType = "resetting" // a job is about to be reset; ID is its next tick

	Putting EventType = "putting" // item ID is about to be put into a queue
	Put     EventType = "put"     // the put returned; Err is set if its outcome is uncertain

	SawLeader EventType = "saw" // an observer saw the leader of term Token

	Started  EventType = "started" // the process started, with the given PID
	Session  EventType = "session" // the process opened session ID
	Stalled  EventType = "stalled" // the process was not running from Since until T
	Ran      EventType = "ran"     // the function of a Once is running for key ID
	LongHold EventType = "keeping" // the process started a long hold, as the harness requested
	Stopped  EventType = "stopped" // the process is exiting; Err and Leaked report errors and leaked goroutines

	Interrupted EventType = "interrupted" // a lockctl command exited before it was stopped; Err is its exit status

	FaultBegin    EventType = "begin"   // fault Name started; Proc is set if it is expected to interrupt that process
	FaultEnd      EventType = "end"     // fault Name ended
	Killed        EventType = "killed"  // the process was killed after T
	Paused        EventType = "paused"  // the process was paused from Since until T
	Expire        EventType = "expire"  // the harness is about to terminate the process's session
	Expired       EventType = "expired" // the backend confirmed the termination before T
	ServerResumed EventType = "woken"   // a paused server resumed between Since and T; see pauseMember
	Resynced      EventType = "renewed" // a server that had lost data was resynchronized; Err describes the difference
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
	Queue       = "queue"
	Limiter     = "limiter"
	Counter     = "counter"
	Once        = "once"
	Shard       = "shard"
	Seized      = "seized"   // a mutex that operators break and send release requests to
	Operator    = "operator" // an operator who acts on a Seized mutex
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

// ClientFault is the Kind of faults that leave the servers and the links between them intact.
const ClientFault = "clients"

// ExpireSession is the name of the fault that terminates a live session.
const ExpireSession = "expire-session"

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
	Token     uint64        `json:"token,omitempty"`
	N         int           `json:"n,omitempty"` // permits, rate-limit tokens, an increment, or an item's attempt number
	Value     int64         `json:"value,omitempty"`
	ID        string        `json:"id,omitempty"`
	IDs       []string      `json:"ids,omitempty"` // the members that a read of a group returned
	Since     time.Duration `json:"since,omitempty"`
	PID       int           `json:"pid,omitempty"`
	Err       string        `json:"err,omitempty"`
	Abandoned bool          `json:"abandoned,omitempty"` // the caller's own context had ended when the operation failed
	Leaked    []string      `json:"left,omitempty"`
}

// A Log writes events to a writer, with one Write call per event. It is safe for concurrent use.
type Log struct {
	proc string
	mu   sync.Mutex
	w    io.Writer
	err  error
}

// NewLog returns a log for the process named proc.
func NewLog(w io.Writer, proc string) *Log { return &Log{proc: proc, w: w} }

// Add writes an event. If the event has no timestamp, Add uses the current time.
func (l *Log) Add(e Event) {
	if e.T == 0 {
		e.T = Now() // before blocking on the mutex or on a slow reader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Proc == "" {
		e.Proc = l.proc
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = l.w.Write(append(line, '\n'))
	}
	if l.err == nil {
		l.err = err
	}
}

// Err returns the first error that occurred while writing, if any.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

const maxLineSize = 1 << 20

// Read calls each for every event in r. It ignores an incomplete last line, which a killed process can leave.
func Read(r io.Reader, each func(Event)) error {
	lines := bufio.NewReaderSize(r, 1<<16)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if len(line) > maxLineSize {
			return fmt.Errorf("history line too long (%d bytes)", len(line))
		}
		var e Event
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("parse history line: %w: %.100q", err, line)
		}
		each(e)
	}
}
