// Package statejson defines the JSON for objects and history that the CLI and the console share. It is part of the
// contract in docs/reference/json.md: fields may be added, but never removed, renamed or given another type.
// tools/jsondoc generates that page's tables from the comments here, so they refer to fields by their JSON names.
//
// Text fields were written by other processes, and are not escaped.
package statejson

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes"
)

// State is an object's stored state, for embedding. The fields that are set depend on the object's kind.
//
// Values of "kind":
//   - "group": The holders are the members in join order, with their metadata in "published".
//   - "partition": The holders are the members, followed by the holder of each shard, with the shard number in
//     "part". The waiters are members that wait for a shard.
//   - "queue": The holders are workers that have claimed an item, with the item's ID in "part". The waiters are
//     workers that wait for an item. Fields: "tally", "items", "omitted", "paused".
//   - "register", "counter": A stored value. Fields: "value".
//   - "latch": Its "state" is "open" or "closed". Fields: "count", "left".
//   - "barrier": Its "state" is "set".
//   - "double-barrier": The holders have entered, and the waiters wait for the next round. Fields: "count", "round".
//   - "limiter": Its stored state is internal, and may change. Use
//     ["limit show"](docs/reference/json.md#rate-limit-commands) instead. Fields: "value".
//   - "once": The holders are running an operation, with its key in "part". The waiters wait for a result. Fields:
//     "retention_seconds", "max_keys", "last_full", "keys".
type State struct {
	// Version is the version of the stored state, which increases with each write. Groups, partitions and queues have no
	// "version", "by" or "at". Among locks, only semaphores and jobs have them.
	Version string         `json:"version,omitempty"`
	By      *recipes.Owner `json:"by,omitempty"` // the last writer
	At      time.Time      `json:"at,omitzero"`  // the time of the last write, by the writer's clock

	Limit int `json:"limit,omitempty"` // a semaphore's total number of permits
	// Value is the value of a register or counter, or the stored state of a job or limiter. A job's "schedule",
	// "completed", "current" and "last" are as in [job state](docs/reference/json.md#job-state), and its other fields
	// may change.
	Value json.RawMessage `json:"value,omitempty"`
	Count int             `json:"count,omitempty"` // a latch's initial count, or a double barrier's processes per round
	Left  *int            `json:"left,omitempty"`  // a latch's remaining count
	Round *uint64         `json:"round,omitempty"` // a double barrier's round number
	Keys  []string        `json:"keys,omitempty"`  // the keys of a Once's results from v0.2.0 or earlier, until a client imports them
	Items []Item          `json:"items,omitempty"` // a queue's items in delivery order, with dead letters last
	// Tally is the number of a queue's items in each state: "ready", "delayed", "taken" and "dead". States without items
	// are omitted.
	Tally map[recipes.ItemState]int `json:"tally,omitempty"`
	// Omitted is the number of items that "items" lacks. SQL databases and Redis list only the first items of a queue that
	// has more than 100,000. "queue ls" lists them all.
	Omitted int `json:"omitted,omitempty"`

	Paused *Pause `json:"paused,omitempty"` // the queue's pause, while it is paused

	Retention float64   `json:"retention_seconds,omitempty"` // how long a Once keeps results
	MaxKeys   int       `json:"max_keys,omitempty"`          // the number of results at which a Once refuses new keys
	Results   int       `json:"results,omitempty"`           // about how many results a Once has; absent if unknown, or below 1% of that limit
	LastFull  time.Time `json:"last_full,omitzero"`          // when a new key last found a Once at that limit
}

// Pause is the pause of a queue.
type Pause struct {
	By     recipes.Owner `json:"by"`               // the process that paused the queue
	At     time.Time     `json:"at,omitzero"`      // when the queue was paused, by that process's clock
	Until  time.Time     `json:"until,omitzero"`   // when the queue resumes automatically
	Reason string        `json:"reason,omitempty"` // the reason for the pause
	// IgnoredBy are the workers that keep claiming items because their version does not support pausing.
	IgnoredBy []recipes.Owner `json:"ignored_by,omitempty"`
}

// NewPause converts a pause.
func NewPause(p *recipes.QueuePause) *Pause {
	return &Pause{By: p.By, At: Time(p.At), Until: Time(p.Until), Reason: p.Reason, IgnoredBy: p.IgnoredBy}
}

// Item is an item of a queue, without its value.
type Item struct {
	ID       string            `json:"id"`               // the item's ID
	State    recipes.ItemState `json:"state"`            // "ready", "delayed", "taken" or "dead"
	Priority int               `json:"priority"`         // the priority; higher priorities are delivered first
	Attempts int               `json:"attempts"`         // the number of attempts so far
	By       recipes.Owner     `json:"by"`               // the process that added the item
	At       time.Time         `json:"at,omitzero"`      // when the item was added, by that process's clock
	Due      time.Time         `json:"due,omitzero"`     // the earliest delivery time
	Worker   *recipes.Owner    `json:"worker,omitempty"` // the worker that has claimed a "taken" item
	// Follows is true if this item replaced one that "worker" is still processing. This item is delivered after that
	// attempt ends.
	Follows bool   `json:"follows,omitempty"`
	Dead    string `json:"dead,omitempty"` // why the item is a dead letter
	// Error is the error that the worker reported for the last failed attempt, with the last line of that attempt's
	// output.
	Error string `json:"last_error,omitempty"`
}

// New converts a state. now determines which queue items are due.
func New(state recipes.State, now time.Time) State {
	var j State
	if w, ok := recipes.WrittenOf(state); ok {
		j = State{Version: strconv.FormatUint(w.Version, 10), By: &w.By, At: Time(w.At)}
	}
	switch s := state.(type) {
	case recipes.SemaphoreState:
		j.Limit = s.Limit
	case recipes.JobState:
		j.Value = s.Record
	case recipes.LimiterState:
		j.Value = s.Record
	case recipes.RegisterState:
		j.Value = s.Value
	case recipes.LatchState:
		j.Count, j.Left = s.Count, &s.Left
	case recipes.DoubleBarrierState:
		j.Count, j.Round = s.Count, &s.Round
	case recipes.OnceState:
		j.Keys, j.Retention, j.MaxKeys, j.Results, j.LastFull = s.Keys, s.Retention.Seconds(), s.MaxKeys, s.Results, s.LastFull
	case recipes.QueueState:
		j.Tally, j.Omitted = s.Count(now), s.Total()-len(s.Items)
		for _, item := range s.Items {
			j.Items = append(j.Items, NewItem(item, now))
		}
		if s.Paused(now) {
			j.Paused = NewPause(s.Pause)
		}
	}
	return j
}

// Time converts a time that another process wrote to UTC. It returns the zero time if JSON cannot represent the
// result: for example, "9999-12-31T23:59:59-01:00" is in the year 10000.
func Time(t time.Time) time.Time {
	return strictjson.RepairTime(t).UTC()
}

// NewItem converts an item. now determines whether it is due.
func NewItem(item *recipes.ItemInfo, now time.Time) Item {
	return Item{
		ID: item.ID, State: item.State(now), Priority: item.Priority, Attempts: item.Attempts,
		By: item.By, At: Time(item.At), Due: Time(item.Due), Dead: item.Dead, Worker: item.Worker,
		Follows: item.Follows, Error: item.LastError,
	}
}

// An Entry is a participant in an object, such as a holder, a waiter or a member.
type Entry struct {
	ID      string `json:"id"`                // the entry's ID, which is unique within the object and is never reused
	Session string `json:"session,omitempty"` // the session ID, in the format that the store's own tools display
	Kind    string `json:"kind,omitempty"`    // the recipe that created the entry; omitted if a third-party client created it
	recipes.Owner
	Mode string `json:"mode,omitempty"` // "shared" for an entry in shared mode
	// Since is when the entry joined the wait queue, by the owner's clock if available, or else the backend's.
	Since time.Time `json:"since,omitzero"`
	// Token is a holder's fencing token, or a lower bound on the token that a waiter will receive. It is omitted on
	// Redlock.
	Token string `json:"token,omitempty"`
	// Value is the base64-encoded content of a third-party entry. It is present only if "kind" is omitted.
	Value []byte `json:"value,omitempty"`
	// Published is the data that the owner has published. An election leader publishes "lead", an object with "term",
	// "value" and "since".
	Published json.RawMessage `json:"published,omitempty"`
	Part      string          `json:"part,omitempty"`    // the queue item, key or shard that the entry refers to
	Permits   int             `json:"permits,omitempty"` // the number of semaphore permits held or requested
	// Frozen is true for a waiter that is waiting for a [freeze](docs/reference/cli/waiting.md#freeze) to end. Such a
	// waiter has no "token".
	Frozen bool `json:"frozen,omitempty"`
	// Expires is when a [detached hold](docs/reference/cli/locks.md#acquire-renew-and-release) expires.
	Expires time.Time `json:"expires,omitzero"`
	// HoldID is the --id of "lockctl acquire".
	HoldID string `json:"hold_id,omitempty"`
	// Build is the owner's [build number](docs/reference/cli/locks.md#build-numbers).
	Build uint64 `json:"build,omitempty"`

	// TTL is the current TTL of an owner with an [adaptive TTL](docs/reference/stores.md#adaptive-ttl). It is omitted if
	// the TTL is fixed.
	TTL float64 `json:"ttl_seconds,omitempty"`
}

// NewEntry converts an entry.
func NewEntry(e recipes.Entry) Entry {
	out := Entry{
		ID: e.ID, Session: e.Session, Kind: string(e.Kind), Owner: e.Owner, Since: Time(e.Since), Token: Token(e.Token),
		Value: e.Value, Published: e.Published, Part: e.Part, Permits: e.Permits, Frozen: e.Frozen() != nil, Expires: e.Expires(),
		TTL: e.TTL.Seconds(), HoldID: e.HoldID(), Build: e.Build(),
	}
	if e.Shared {
		out.Mode = modeShared
	}
	return out
}

const modeShared = "shared"

// Token formats a fencing token as a string, because it can exceed the precision of JavaScript numbers. It returns ""
// if the lock has no fencing token.
func Token(token uint64) string {
	if token == 0 {
		return ""
	}
	return strconv.FormatUint(token, 10)
}

// Status returns "held" or "free" for a lock, "open" or "closed" for a latch, and "set" for a barrier. For other
// objects it returns "present", or "gone" if the object does not exist.
func Status(o recipes.Object) string {
	switch s := o.State.(type) {
	case recipes.LatchState:
		if s.Left == 0 {
			return "open"
		}
		return "closed"
	case recipes.BarrierState:
		return "set"
	}
	lock := o.Kind.Family() == recipes.KindLock
	switch {
	case lock && o.Holding == 0:
		return "free"
	case lock:
		return "held"
	case o.Gone():
		return "gone"
	}
	return "present"
}
