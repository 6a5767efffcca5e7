package job

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes"
)

// A record is a job's stored state. It occupies one register.
type record struct {
	// Schedule is the text of the schedule that the other fields refer to.
	Schedule string `json:"schedule"`
	// Settled is the time up to which no tick will start again: each has run or was skipped. It never decreases.
	Settled time.Time `json:"settled"`
	// Completed is the latest tick whose work function returned nil.
	Completed time.Time `json:"completed,omitzero"`
	// Current is the attempt for a tick that has started but is unfinished: it is running, it will be retried, or its
	// process died. It is nil if there is no such tick.
	Current *Attempt `json:"current,omitempty"`
	// Last is the attempt that ended most recently.
	Last *Attempt `json:"last,omitempty"`

	// Older versions drop the following fields, so no tick depends on them.

	// Manual is the attempt for a manual run that has started but is unfinished, or nil.
	Manual *Attempt `json:"manual,omitempty"`
	// Recent lists the attempts that ended most recently, newest first.
	Recent []Attempt `json:"recent,omitempty"`
	// Frozen is the freeze that is keeping a due run from starting, or nil.
	Frozen *recipes.Freeze `json:"frozen,omitempty"`
	// Skipped describes the ticks that were most recently skipped for being late, or is nil.
	Skipped *LateTicks `json:"skipped,omitempty"`

	// Token is the fencing token of the last writer. Write counts the writes, so that a writer whose reply was lost can
	// recognize its own write.
	Token uint64 `json:"token,string"`
	Write uint64 `json:"write"`
}

// The range of valid ticks. Ticks for Every are computed in int64 nanoseconds since the Unix epoch.
var (
	minTick = time.Unix(0, 0)
	maxTick = time.Unix(0, math.MaxInt64).Add(-horizon)
)

// UnmarshalJSON rejects values that no job writes.
func (r *record) UnmarshalJSON(data []byte) error {
	type plain record
	if err := json.Unmarshal(data, (*plain)(r)); err != nil {
		return err
	}
	if r.Schedule == "" { // the other fields are meaningless without a schedule
		*r = record{Token: r.Token, Write: r.Write}
		return nil
	}
	ticks := []time.Time{r.Settled}
	if !r.Completed.IsZero() {
		ticks = append(ticks, r.Completed)
	}
	if r.Manual != nil && r.Manual.Manual == nil || r.Current != nil && r.Current.Manual != nil {
		return errors.New("a manual attempt is stored as a scheduled one, or the reverse")
	}
	if f := r.Frozen; f != nil {
		f.At, f.Until = strictjson.RepairTime(f.At), strictjson.RepairTime(f.Until)
	}
	if s := r.Skipped; s != nil {
		s.Latest, s.At = strictjson.RepairTime(s.Latest), strictjson.RepairTime(s.At)
	}
	attempts := []*Attempt{r.Current, r.Last, r.Manual}
	for i := range r.Recent {
		attempts = append(attempts, &r.Recent[i])
	}
	for _, a := range attempts {
		if a == nil {
			continue
		}
		ticks = append(ticks, a.Tick)
		if problem := cmp.Or(strictjson.TimeProblem(a.Started), strictjson.TimeProblem(a.Ended)); problem != "" {
			return fmt.Errorf("an attempt %s", problem)
		}
		if a.Attempt < 1 || a.Attempt > attemptsLimit || a.Missed < 0 || a.Missed > maxDue {
			return fmt.Errorf("attempt number %d or missed tick count %d is out of range", a.Attempt, a.Missed)
		}
	}
	for _, tick := range ticks {
		if tick.Before(minTick) || tick.After(maxTick) || strictjson.TimeProblem(tick) != "" {
			return fmt.Errorf("tick %v is out of range", tick)
		}
	}
	return nil
}

// LateTicks describes ticks that were skipped because no process could start them within Options.Grace. It excludes the
// ticks that came due during a run, a pause or a freeze.
type LateTicks struct {
	Latest time.Time `json:"latest"` // the latest of the ticks
	Count  int       `json:"count"`  // the number of ticks, capped at 1000
	At     time.Time `json:"at"`     // when they were skipped
}

// An Outcome describes how an attempt ended.
type Outcome string

// The outcomes of an [Attempt].
const (
	// Running means that the attempt has not ended, or that its outcome has not been recorded.
	Running Outcome = ""
	// Completed means that the work function returned nil.
	Completed Outcome = "completed"
	// Failed means that the work function returned an error, panicked, or had to be canceled.
	Failed Outcome = "failed"
	// Abandoned means that the process died or lost the job's lock before recording the outcome. Some or all
	// of the work may have been done.
	Abandoned Outcome = "abandoned"
)

// An Attempt is the stored record of one run. Its contents were written by the process that performed the
// run; treat them as untrusted text.
type Attempt struct {
	Tick    time.Time `json:"tick"`
	Attempt int       `json:"attempt"`          // starts at 1
	Missed  int       `json:"missed,omitempty"` // see Run.Missed
	// Interrupted is how many of the tick's attempts so far have failed during a shutdown. They do not count toward
	// Options.MaxAttempts.
	Interrupted int `json:"interrupted,omitempty"`
	// Token and Session are the fencing token and session ID of the hold under which the attempt ran.
	Token   uint64        `json:"token,string"`
	Session string        `json:"session"`
	By      recipes.Owner `json:"by"`
	// Started is the start time according to the clock of the attempt's process. Ended is Started plus the
	// duration of the run, so it is unaffected by clock changes during the run. Ended is zero if the attempt
	// is running or was abandoned.
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	Outcome Outcome   `json:"outcome,omitempty"`
	// Error is the reason for a failure, truncated to 256 bytes.
	Error string `json:"error,omitempty"`
	// ExitCode and Output are what the run passed to [Run.Report], if anything. After a panic, Output ends with the
	// stack trace. The stored state has Output only in State.Recent.
	ExitCode *int   `json:"exit_code,omitempty"`
	Output   string `json:"output,omitempty"`
	// Manual is the request for a run that [RunNow] started, and otherwise nil.
	Manual *Trigger `json:"manual,omitempty"`
}

// abandoned returns a as the attempt of a process that is gone.
func (a *Attempt) abandoned() Attempt {
	ended := *a
	ended.Outcome, ended.Error = Abandoned, "the process died or lost the lock"
	return ended
}

// overran reports whether a tick came due during a, which may be nil.
func (a *Attempt) overran(tick time.Time) bool {
	return a != nil && !tick.Before(a.Started) && !tick.After(a.Ended)
}

// ended returns the record with a as the attempt that ended most recently.
func (r record) ended(a Attempt) record {
	r.Recent = withRecent(r.Recent, a)
	a.Output = ""
	if a.Manual == nil {
		r.Last = &a
	}
	return r
}

// unfinished returns the stored attempt that corresponds to a, which may be nil.
func (r record) unfinished(a *Attempt) *Attempt {
	if a.Manual != nil {
		return r.Manual
	}
	return r.Current
}

// same reports whether a and b describe the same attempt, regardless of their outcomes.
func (a *Attempt) same(b *Attempt) bool {
	return a != nil && b != nil && a.Token == b.Token && a.Attempt == b.Attempt && a.Tick.Equal(b.Tick) &&
		(a.Manual == nil) == (b.Manual == nil) && (a.Manual == nil || a.Manual.ID == b.Manual.ID)
}

// settle returns the record with a as the final attempt for its tick or its request.
func (r record) settle(a Attempt) record {
	r = r.ended(a)
	if a.Manual != nil {
		r.Manual = nil
		return r
	}
	r.Current = nil
	r.Settled = later(r.Settled, a.Tick)
	if a.Outcome == Completed {
		r.Completed = later(r.Completed, a.Tick)
	}
	return r
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
