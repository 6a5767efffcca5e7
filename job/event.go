package job

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// An EventKind identifies the type of an [Event].
type EventKind int

// The kinds of events. See [Options.Notify].
const (
	// Holding means that this process has acquired the job's lock and will run its ticks. Event.Next is the
	// next tick.
	Holding EventKind = iota + 1
	// Started means that a run is starting. It is always followed by one Ended or Unrecorded event.
	Started
	// Ended means that an attempt has ended and its outcome was recorded. Event.Attempt has the outcome,
	// Event.Err is the error of a failed attempt, and Event.Again reports whether the tick will be retried.
	// An Abandoned attempt belongs to another process, or to this one before it lost the lock.
	Ended
	// Unrecorded means that an attempt by this process has ended, but its outcome could not be recorded.
	// Event.Err is the reason, and Event.Attempt.Outcome reflects what the work function returned.
	Unrecorded
	// Skipped means that missed ticks were skipped according to Options.Missed. Event.Tick is the latest of
	// them. Event.Skipped is their number, capped at 1000.
	Skipped
	// Asked means that a release request, Event.Request, was received. The lock passes to the next waiter
	// after the current run ends.
	Asked
	// Lost means that this process lost the lock or its queue entry, and is rejoining the wait queue.
	// Event.Err is the reason.
	Lost
	// Unreachable means that the backend did not respond. Event.Err has the details. Job.Run keeps retrying,
	// and does not repeat this event until an event of another kind has occurred.
	Unreachable
	// Overrun means that a run is still in progress at the next tick, Event.Next, and is blocking it. The
	// event is delivered only to Options.Overrun, at most once per attempt.
	Overrun
	// ScheduleDiffers means that this process's schedule is not in effect, because the process is waiting and
	// the holder has another schedule or time zone. The event is repeated when the holder's schedule changes,
	// within about 10 seconds.
	ScheduleDiffers
	// ScheduleMatches follows ScheduleDiffers when this process, or another with its schedule, holds the lock.
	ScheduleMatches
	// Suspended means that a run is due, but cannot start because of Event.Pause or Event.Freeze. The event is not
	// repeated for the same cause.
	Suspended
)

// String implements fmt.Stringer.
func (k EventKind) String() string {
	names := [...]string{
		Holding: "holding", Started: "started", Ended: "ended", Unrecorded: "unrecorded",
		Skipped: "skipped", Asked: "asked", Lost: "lost", Unreachable: "unreachable",
		Overrun: "overrun", ScheduleDiffers: "schedule-differs", ScheduleMatches: "schedule-matches", Suspended: "suspended",
	}
	if k < Holding || int(k) >= len(names) {
		return fmt.Sprintf("EventKind(%d)", int(k))
	}
	return names[k]
}

// An Event describes something that happened to a job, as observed by one process. It can be printed or
// passed to package log/slog.
type Event struct {
	Kind    EventKind
	Attempt Attempt         // set for Started, Overrun, Ended and Unrecorded
	Again   bool            // set for Ended: whether the tick will be retried
	Token   uint64          // set for Holding: the fencing token
	Next    time.Time       // set for Holding and Overrun: the next tick, or zero if none is within five years
	Tick    time.Time       // set for Skipped: the latest skipped tick
	Skipped int             // set for Skipped: the number of skipped ticks
	Request recipes.Request // set for Asked; contains untrusted text
	Err     error           // set for Ended, Unrecorded, Lost and Unreachable
	Name    string          // the name of the job

	// These fields are set for ScheduleDiffers and ScheduleMatches. The schedules have the format of
	// State.Schedule. Holder and HolderSchedule contain untrusted text.

	Schedule       string // this process's schedule
	Holder         recipes.Owner
	HolderSchedule string

	// For Suspended, one of these fields is set. They contain untrusted text.

	Pause  *Paused
	Freeze *recipes.Freeze
}
