package statejson

import (
	"math"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// The states of a hold in the history.
const (
	HoldWaiting = "waiting"
	HoldHeld    = "held"
	HoldEnded   = "ended" // also for an abandoned wait
)

// A Hold is the history of one wait and, if it succeeded, of the hold that followed.
type Hold struct {
	Backend string `json:"backend"` // the object's backend
	Name    string `json:"name"`    // the name of the object that was held or waited for
	Kind    string `json:"kind"`    // the object's kind
	// State is "waiting", "held" or "ended". An "ended" entry without "granted" is a wait that never acquired the lock.
	State string        `json:"state"`
	Owner recipes.Owner `json:"owner"`           // the holder or waiter
	Token string        `json:"token,omitempty"` // the fencing token
	Since time.Time     `json:"since,omitzero"`  // when the wait began, by the owner's clock if available, or else the backend's

	Granted time.Time `json:"granted,omitzero"` // when the lock was granted
	// GrantedAfter is present if the exact time was not observed. The lock was granted between "granted_after" and
	// "granted".
	GrantedAfter time.Time `json:"granted_after,omitzero"`
	Ended        time.Time `json:"ended,omitzero"` // when the hold or wait ended
	// EndedAfter is present if the exact time was not observed. The hold ended between "ended_after" and "ended".
	EndedAfter time.Time `json:"ended_after,omitzero"`

	Waited      Seconds `json:"waited,omitzero"`       // the wait time in seconds, if known exactly; omitted during the wait
	Held        Seconds `json:"held,omitzero"`         // the hold time in seconds, if known exactly; omitted during the hold
	WaitedLeast Seconds `json:"waited_least,omitzero"` // a lower bound in seconds, if the exact wait time is unknown
	WaitedMost  Seconds `json:"waited_most,omitzero"`  // an upper bound in seconds, if the exact wait time is unknown
	HeldLeast   Seconds `json:"held_least,omitzero"`   // a lower bound in seconds, if the exact hold time is unknown
	HeldMost    Seconds `json:"held_most,omitzero"`    // an upper bound in seconds, if the exact hold time is unknown

	// End is how the hold ended: "released", "broken", "session" (the session was closed or expired) or "unknown". For a
	// queue item, it is "done", "returned" or "dead", and for a job tick, "done" or "failed".
	End     string         `json:"end,omitempty"`
	By      *recipes.Owner `json:"by,omitempty"`      // the operator who broke the lock
	Reason  string         `json:"reason,omitempty"`  // why the lock was broken, or why the tick failed
	Part    string         `json:"part,omitempty"`    // the queue item, key or shard that the entry refers to
	ID      string         `json:"id,omitempty"`      // the entry's ID
	Session string         `json:"session,omitempty"` // the owner's session ID
	Mode    string         `json:"mode,omitempty"`    // "shared" for an entry in shared mode
	Permits int            `json:"permits,omitempty"` // the number of semaphore permits held or requested
}

// Seconds is a duration that encodes as a JSON number. The zero value is an unknown duration.
type Seconds struct {
	time.Duration
	Known bool
}

// MarshalJSON implements json.Marshaler.
func (s Seconds) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, s.Seconds(), 'f', -1, 64), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Seconds) UnmarshalJSON(data []byte) error {
	x, err := strconv.ParseFloat(string(data), 64)
	*s = Seconds{time.Duration(math.Round(x * float64(time.Second))), err == nil}
	return err
}

// NewHold converts a hold.
func NewHold(h record.Hold) Hold {
	out := Hold{
		Backend: h.Backend, Name: h.Name, Kind: string(h.Kind), State: HoldState(h.HoldRecord), Owner: h.Owner, Token: Token(h.Token),
		Since: Time(h.Since), Granted: Time(h.Granted.At), GrantedAfter: Time(h.Granted.After), Ended: Time(h.Ended.At), EndedAfter: Time(h.Ended.After),
		End: string(h.End), Reason: h.Reason, Part: h.Part, ID: h.ID, Session: h.Session, Permits: h.Permits,
	}
	if h.Shared {
		out.Mode = modeShared
	}
	if h.By != (recipes.Owner{}) {
		out.By = &h.By
	}
	out.Waited, out.WaitedLeast, out.WaitedMost = Waited(h.HoldRecord).seconds()
	out.Held, out.HeldLeast, out.HeldMost = Held(h.HoldRecord).seconds()
	return out
}

// Record is the inverse of NewHold.
func (h Hold) Record() record.Hold {
	out := record.Hold{Backend: h.Backend, HoldRecord: recipes.HoldRecord{
		Kind: recipes.Kind(h.Kind), Name: h.Name, Part: h.Part, ID: h.ID, Session: h.Session, Owner: h.Owner,
		Shared: h.Mode == modeShared, Permits: h.Permits, Since: h.Since,
		Granted: recipes.Moment{At: h.Granted, After: h.GrantedAfter}, Ended: recipes.Moment{At: h.Ended, After: h.EndedAfter},
		End: recipes.Ending(h.End), Reason: h.Reason,
	}}
	out.Token, _ = strconv.ParseUint(h.Token, 10, 64) // "" becomes 0
	if h.By != nil {
		out.By = *h.By
	}
	return out
}

// An Act is an audit entry.
type Act struct {
	Backend string `json:"backend"` // the object's backend
	Name    string `json:"name"`    // the name of the object that the action affected
	Kind    string `json:"kind"`    // the object's kind
	// Act is the action: "ask", "break", "limit", "requeue", "remove", "pause", "resume", "reset", "run", "freeze",
	// "unfreeze", "override", "rollback", "set", "lift", "acknowledge" or "unacknowledge". Other values are possible.
	Act    string        `json:"act"`
	By     recipes.Owner `json:"by"`               // the operator who performed the action
	At     time.Time     `json:"at,omitzero"`      // when the action was performed, by the operator's clock
	Reason string        `json:"reason,omitempty"` // the reason that the operator gave
	Part   string        `json:"part,omitempty"`   // the ID of the affected queue item or hold
	// Before is a human-readable description of the state before the action. For "break" and "ask", it is "holder" or
	// "waiter", followed by the owner.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"` // a human-readable description of the state after the action
}

// NewAct converts an audit entry.
func NewAct(a record.Act) Act {
	return Act{
		Backend: a.Backend, Name: a.Name, Kind: string(a.Kind), Act: string(a.Do), By: a.By, At: Time(a.At), Reason: a.Reason,
		Part: a.Part, Before: a.Before, After: a.After,
	}
}

// Record is the inverse of NewAct.
func (a Act) Record() record.Act {
	return record.Act{Backend: a.Backend, Act: recipes.Act{
		Do: recipes.Action(a.Act), Kind: recipes.Kind(a.Kind), Name: a.Name, Part: a.Part, Before: a.Before, After: a.After,
		Reason: a.Reason, By: a.By, At: a.At,
	}}
}

// A History is a page of holds or audit entries, newest first.
type History struct {
	Holds *[]Hold `json:"holds,omitempty"` // the holds, unless the request has "acts=true"
	Acts  *[]Act  `json:"acts,omitempty"`  // the audit entries, if the request has "acts=true"
	Next  string  `json:"next,omitempty"`  // the "cursor" parameter for the next page; omitted on the last page
}

// Stats summarizes holds.
type Stats struct {
	Holds   int64 `json:"holds"`   // the number of holds granted
	GaveUp  int64 `json:"gave_up"` // the number of waits that ended without acquiring the lock
	Broken  int64 `json:"broken"`  // the number of holds that were broken
	Expired int64 `json:"expired"` // the number of holds that ended because their session ended
	Unknown int64 `json:"unknown"` // the number of holds that ended in an unknown way
	Waited  Times `json:"waited"`  // the wait times that are known exactly
	Held    Times `json:"held"`    // the hold times that are known exactly
	// Hours are the holds per hour. Hours without holds are omitted, as are holds whose time is not known to the hour.
	Hours []Hour `json:"hours"`
	Names []Name `json:"names"` // up to ten objects with the most holds
}

// Times summarizes the durations that are known exactly. If there are none, only the count is set.
type Times struct {
	Count int64   `json:"count"`         // the number of durations; if it is 0, the other fields are omitted
	Mean  Seconds `json:"mean,omitzero"` // the mean, in seconds
	P50   Seconds `json:"p50,omitzero"`  // the median, in seconds
	P99   Seconds `json:"p99,omitzero"`  // the 99th percentile, in seconds
	Most  Seconds `json:"most,omitzero"` // the maximum, in seconds

	Approximate bool `json:"approximate,omitempty"` // true if "p50" and "p99" are accurate only to within 0.4%
}

// An Hour counts the holds that were granted in one hour.
type Hour struct {
	Start time.Time `json:"start"` // the start of the hour
	Holds int64     `json:"holds"` // the number of holds granted in that hour
}

// A Name counts the holds of one object.
type Name struct {
	Backend string `json:"backend"` // the object's backend
	Name    string `json:"name"`    // the object's name
	Kind    string `json:"kind"`    // the object's kind
	Holds   int64  `json:"holds"`   // the object's number of holds
}

// NewStats converts statistics.
func NewStats(s record.Stats) Stats {
	out := Stats{
		Holds: s.Holds, GaveUp: s.GaveUp, Broken: s.Broken, Expired: s.Expired, Unknown: s.Unknown, Waited: newTimes(s.Waits), Held: newTimes(s.Held),
		Hours: []Hour{}, Names: []Name{},
	}
	for _, h := range s.Hours {
		out.Hours = append(out.Hours, Hour{Time(h.Start), h.Holds})
	}
	for _, n := range s.Names {
		out.Names = append(out.Names, Name{n.Backend, n.Name, string(n.Kind), n.Holds})
	}
	return out
}

func newTimes(t record.Times) Times {
	if t.Count == 0 {
		return Times{}
	}
	return Times{t.Count, Seconds{t.Mean, true}, Seconds{t.P50, true}, Seconds{t.P99, true}, Seconds{t.Most, true}, t.Approximate}
}

// Record is the inverse of NewStats.
func (s Stats) Record() record.Stats {
	out := record.Stats{
		Holds: s.Holds, GaveUp: s.GaveUp, Broken: s.Broken, Expired: s.Expired, Unknown: s.Unknown, Waits: s.Waited.record(), Held: s.Held.record(),
	}
	for _, h := range s.Hours {
		out.Hours = append(out.Hours, record.Hour{Start: h.Start, Holds: h.Holds})
	}
	for _, n := range s.Names {
		out.Names = append(out.Names, record.Name{Backend: n.Backend, Kind: recipes.Kind(n.Kind), Name: n.Name, Holds: n.Holds})
	}
	return out
}

func (t Times) record() record.Times {
	return record.Times{Count: t.Count, Mean: t.Mean.Duration, P50: t.P50.Duration, P99: t.P99.Duration, Most: t.Most.Duration, Approximate: t.Approximate}
}
