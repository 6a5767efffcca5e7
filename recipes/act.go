package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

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
)

// The audit log keeps only the latest entries, limited by their count and by their total size.
const (
	maxActs     = 100
	maxActBytes = 32 << 10
)

// actLog is the value of the audit log's register. Inbox entries could not serve as the log, because one could be
// deleted before every observer had read it.
type actLog struct {
	Total uint64 `json:"total"` // counts all entries ever added, so that watchers can identify new ones
	Acts  []Act  `json:"acts"`  // oldest first
}

func auditLog(c *Client) *Register[actLog] {
	key := driver.Queue{Space: driver.SpaceAct, Name: "log"}
	return &Register[actLog]{client: c, name: key.Name, queue: key}
}

// NoteAct appends an entry to the audit log, which [Client.Acts] and [Client.Follow] report. By defaults to
// this client's owner and At to the current time. Strings are escaped and truncated as described for [Owner].
//
// Use NoteAct only for operator actions. All programs share one audit log, and the backend keeps only the
// latest 100 entries, or fewer if they are long. Breaks, release requests and freezes write their own entries.
//
// NoteAct costs one read and one commit. It returns [ErrInvalid] for an invalid name, and otherwise the
// errors of [Register.Update].
func (c *Client) NoteAct(ctx context.Context, act Act) error {
	if err := validateName(act.Name); err != nil {
		return err
	}
	if act.By == (Owner{}) {
		act.By = c.opts.Owner
	}
	if act.At.IsZero() {
		act.At = time.Now()
	}
	act.At = act.At.UTC().Round(0)
	for _, text := range []*string{(*string)(&act.Do), (*string)(&act.Kind), &act.Part, &act.Before, &act.After, &act.Reason} {
		*text = sanitize(*text)
	}
	_, err := auditLog(c).Update(ctx, func(log actLog) (actLog, error) {
		log.Total++
		log.Acts = append(log.Acts, act)
		for len(log.Acts) > maxActs || len(log.Acts) > 1 && encodedSize(log) > maxActBytes {
			log.Acts = log.Acts[1:]
		}
		return log, nil
	})
	if err != nil {
		return fmt.Errorf("write audit entry for %q: %w", act.Name, err)
	}
	return nil
}

func encodedSize(log actLog) int {
	data, err := json.Marshal(log)
	if err != nil {
		return 0 // Update reports the error
	}
	return len(data)
}

// Acts returns the recent entries of the audit log, newest first. It costs one read and returns the errors of
// [Register.Get].
func (c *Client) Acts(ctx context.Context) ([]Act, error) {
	log, err := auditLog(c).Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read audit log: %w", err)
	}
	slices.Reverse(log.Value.Acts)
	return log.Value.Acts, nil
}

// WatchActs yields the result of [Client.Acts], first immediately and then whenever an entry is added. The
// sequence ends under the same conditions as [Client.Watch]. It costs one watch on a single value.
func (c *Client) WatchActs(ctx context.Context) iter.Seq2[[]Act, error] {
	return func(yield func([]Act, error) bool) {
		for log, err := range auditLog(c).Watch(ctx) {
			slices.Reverse(log.Value.Acts)
			if !yield(log.Value.Acts, err) {
				return
			}
		}
	}
}
