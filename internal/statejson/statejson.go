// Package statejson is the JSON form of what is stored of an object and of who takes part, the same
// for the command and for the console. It is part of the contract of docs/reference/json.md: fields are
// added and never removed, renamed or given another type.
package statejson

import (
	"encoding/json"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// State is what is stored, for embedding. Which fields there are depends on the kind of
// the object.
type State struct {
	Version string         `json:"version,omitempty"` // of what is stored, a decimal number
	By      *recipes.Owner `json:"by,omitempty"`      // who wrote it last
	At      time.Time      `json:"at,omitzero"`       // when

	Limit int                       `json:"limit,omitempty"` // of a semaphore
	Value json.RawMessage           `json:"value,omitempty"` // of a register, a counter, a job or a limiter
	Count int                       `json:"count,omitempty"` // of a latch or a double barrier
	Left  *int                      `json:"left,omitempty"`  // of a latch
	Round *uint64                   `json:"round,omitempty"` // of a double barrier
	Keys  []string                  `json:"keys,omitempty"`  // of a once
	Items []Item                    `json:"items,omitempty"` // of a queue
	Tally map[recipes.ItemState]int `json:"tally,omitempty"` // of a queue's items, by state

	Paused *Pause `json:"paused,omitempty"` // of a queue that hands nothing out
}

// Pause is the pause of a queue.
type Pause struct {
	By        recipes.Owner   `json:"by"`
	At        time.Time       `json:"at,omitzero"`
	Until     time.Time       `json:"until,omitzero"`
	Reason    string          `json:"reason,omitempty"`
	IgnoredBy []recipes.Owner `json:"ignored_by,omitempty"` // workers that don't know pauses
}

// NewPause is the form of a pause.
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
	Follows  bool              `json:"follows,omitempty"` // the worker has the one that this one has replaced
	Dead     string            `json:"dead,omitempty"`    // why it is a dead letter
	Error    string            `json:"last_error,omitempty"`
}

// New is the form of a state at that time of day.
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

// Time is a time that another process wrote, in UTC. It is the zero time if it has no
// form in JSON then: "9999-12-31T23:59:59-01:00" is in the year 10000.
func Time(t time.Time) time.Time {
	return strictjson.Time(t).UTC()
}

// NewItem is the form of an item at that time of day.
func NewItem(item *recipes.ItemInfo, now time.Time) Item {
	return Item{
		ID: item.ID, State: item.State(now), Priority: item.Priority, Attempts: item.Attempts,
		By: item.By, At: Time(item.At), Due: Time(item.Due), Dead: item.Dead, Worker: item.Worker,
		Follows: item.Follows, Error: item.LastError,
	}
}

// Summary says in one line how an object is, at that time of day, for people. It has texts of other
// processes as they wrote them.
func Summary(o recipes.Object, now time.Time) string {
	switch {
	case o.Kind == recipes.KindElection:
		return election.Summary(o)
	case o.Kind == recipes.KindJob:
		return job.Summary(o)
	case o.Kind == recipes.KindLimiter && !o.Gone():
		return ratelimit.Summary(o)
	}
	return o.Summary(now)
}

// An Entry is one who takes part in an object. The texts were written by another process.
type Entry struct {
	ID      string `json:"id"`
	Session string `json:"session,omitempty"`
	Kind    string `json:"kind,omitempty"`
	recipes.Owner
	Mode      string          `json:"mode,omitempty"` // "shared"
	Since     time.Time       `json:"since,omitzero"`
	Token     string          `json:"token,omitempty"`
	Value     []byte          `json:"value,omitempty"`     // base64: of another program's entry
	Published json.RawMessage `json:"published,omitempty"` // what the owner shows
	Part      string          `json:"part,omitempty"`      // the item or the key that it is for
	Permits   int             `json:"permits,omitempty"`   // of a semaphore
}

// NewEntry is the form of an entry.
func NewEntry(e recipes.Entry) Entry {
	out := Entry{
		ID: e.ID, Session: e.Session, Kind: string(e.Kind), Owner: e.Owner, Since: Time(e.Since), Token: Token(e.Token),
		Value: e.Value, Published: e.Published, Part: e.Part, Permits: e.Permits,
	}
	if e.Shared {
		out.Mode = modeShared
	}
	return out
}

// modeShared is the mode of who holds something together with others.
const modeShared = "shared"

// Token is a fencing token as a text, as it can exceed what JavaScript's numbers hold; "" for a lock
// that has none.
func Token(token uint64) string {
	if token == 0 {
		return ""
	}
	return strconv.FormatUint(token, 10)
}

// Word is the state of an object in a word: "held" or "free" for a lock, "open" or
// "closed" for a latch, "set" for a barrier, "present" for others, and "gone" for what
// there is nothing of.
func Word(o recipes.Object) string {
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
	case lock && len(o.Entries) == 0:
		return "free"
	case lock:
		return "held"
	case o.Gone():
		return "gone"
	}
	return "present"
}
