package recipes

import "time"

// An Act is an audit entry: the record of an action that an operator performed on an object. Its strings were
// written by another process; treat them as untrusted.
type Act struct {
	Do   Action `json:"do"` // the action, such as ActBreak
	Kind Kind   `json:"kind"`
	Name string `json:"name"`
	Part string `json:"part,omitempty"` // the item ID, or the ID of the hold that was broken or requested
	// Before and After describe the change in human-readable form, such as "5" and "8". For a break or a release
	// request, Before names the target, such as "holder backup@db-1:4121" or "waiter backup@db-2:977".
	Before string    `json:"before,omitempty"`
	After  string    `json:"after,omitempty"`
	Reason string    `json:"reason,omitempty"`
	By     Owner     `json:"by"`
	At     time.Time `json:"at"` // by the clock of the process in By
}

// An Action identifies the operation that an [Act] records. Programs may define their own actions, with the
// same syntax as a [Kind].
type Action string

// The actions recorded by the lockctl command and the console.
const (
	ActAsk     Action = "ask"     // a release request was sent to a lock's holder
	ActBreak   Action = "break"   // a lock was broken (force-released)
	ActLimit   Action = "limit"   // the limit of a rate limiter or semaphore was set
	ActRequeue Action = "requeue" // a dead letter was requeued
	ActRemove  Action = "remove"  // an object's stored state, or a queue item, was removed
	ActPause   Action = "pause"   // a queue or job was paused
	ActResume  Action = "resume"  // a queue or job was resumed
	ActRun     Action = "run"     // a manual run of a job was requested
	ActReset   Action = "reset"   // a job's stored state, or a lock's build number, was cleared
	ActSet     Action = "set"     // a barrier or a register's value was set
	ActLift    Action = "lift"    // a barrier was lifted
	// For ActFreeze and ActUnfreeze, Act.Name is the freeze's target. ActOverride records that a lock was granted,
	// or a job was run, in spite of the freeze in Act.Before.
	ActFreeze   Action = "freeze"
	ActUnfreeze Action = "unfreeze"
	ActOverride Action = "override"
	// ActRollback records that the build in Act.After acquired a lock in spite of the newer one in Act.Before.
	ActRollback Action = "rollback"
	// ActAcknowledge silences a problem until the time in Act.After (RFC 3339), and ActUnacknowledge reverses
	// that. For both, Act.Part is the rule that detected the problem.
	ActAcknowledge   Action = "acknowledge"
	ActUnacknowledge Action = "unacknowledge"
	// ActGap is not an operator's action, but stands for entries that the backend no longer has. Act.After is their number.
	// They were written before Act.At, and after the time in Act.Before (RFC 3339), if that is known. The entry has no name.
	// Act.At is one microsecond before the next entry, so a consumer that already has that entry can ignore the gap.
	ActGap Action = "gap"
)
