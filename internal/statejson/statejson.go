// Package statejson defines the JSON for objects and history that the CLI and the console share. It is part of the
// contract in docs/reference/json.md: fields may be added, but never removed, renamed or given another type.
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
type State struct {
	Version string         `json:"version,omitempty"` // a decimal number
	By      *recipes.Owner `json:"by,omitempty"`      // the last writer
	At      time.Time      `json:"at,omitzero"`       // the time of the last write

	Limit int                       `json:"limit,omitempty"` // of a semaphore
	Value json.RawMessage           `json:"value,omitempty"` // of a register, a counter, a job or a limiter
	Count int                       `json:"count,omitempty"` // of a latch or a double barrier
	Left  *int                      `json:"left,omitempty"`  // of a latch
	Round *uint64                   `json:"round,omitempty"` // of a double barrier
	Keys  []string                  `json:"keys,omitempty"`  // of a once
	Items []Item                    `json:"items,omitempty"` // of a queue
	Tally map[recipes.ItemState]int `json:"tally,omitempty"` // of a queue's items, by state

	Paused *Pause `json:"paused,omitempty"` // of a paused queue
}

// Pause is the pause of a queue.
type Pause struct {
	By        recipes.Owner   `json:"by"`
	At        time.Time       `json:"at,omitzero"`
	Until     time.Time       `json:"until,omitzero"`
	Reason    string          `json:"reason,omitempty"`
	IgnoredBy []recipes.Owner `json:"ignored_by,omitempty"` // workers that are too old to support pauses
}

// NewPause converts a pause.
func NewPause(p *recipes.QueuePause) *Pause {
	return &Pause{By: p.By, At: Time(p.At), Until: Time(p.Until), Reason: p.Reason, IgnoredBy: p.IgnoredBy}
}

// Item is an item of a queue, without its value.
type Item struct {
	ID       string            `json:"id"`
	State    recipes.ItemState `json:"state"`
	Priority int               `json:"priority"`
	Attempts int               `json:"attempts"`
	By       recipes.Owner     `json:"by"`
	At       time.Time         `json:"at,omitzero"`
	Due      time.Time         `json:"due,omitzero"`
	Worker   *recipes.Owner    `json:"worker,omitempty"`
	Follows  bool              `json:"follows,omitempty"` // the worker is processing the item that this one replaced
	Dead     string            `json:"dead,omitempty"`    // why it is a dead letter
	Error    string            `json:"last_error,omitempty"`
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
		j.Keys = s.Keys
	case recipes.QueueState:
		j.Tally = s.Count(now)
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
	ID      string `json:"id"`
	Session string `json:"session,omitempty"`
	Kind    string `json:"kind,omitempty"`
	recipes.Owner
	Mode      string          `json:"mode,omitempty"` // "shared"
	Since     time.Time       `json:"since,omitzero"`
	Token     string          `json:"token,omitempty"`
	Value     []byte          `json:"value,omitempty"`     // the raw value of another program's entry, in base64
	Published json.RawMessage `json:"published,omitempty"` // the owner's published value
	Part      string          `json:"part,omitempty"`      // the queue item or once key
	Permits   int             `json:"permits,omitempty"`   // of a semaphore
	Frozen    bool            `json:"frozen,omitempty"`    // the owner waits for a freeze to end
	Expires   time.Time       `json:"expires,omitzero"`    // of a detached hold

	TTL float64 `json:"ttl_seconds,omitempty"` // the owner's current TTL, if it is adaptive
}

// NewEntry converts an entry.
func NewEntry(e recipes.Entry) Entry {
	out := Entry{
		ID: e.ID, Session: e.Session, Kind: string(e.Kind), Owner: e.Owner, Since: Time(e.Since), Token: Token(e.Token),
		Value: e.Value, Published: e.Published, Part: e.Part, Permits: e.Permits, Frozen: e.Frozen() != nil, Expires: e.Expires(),
		TTL: e.TTL.Seconds(),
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
