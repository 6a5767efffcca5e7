package record

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// jobRuns finds the attempts whose process has died. The job's state shows them as running until another process takes over.
type jobRuns struct {
	running map[string][]recipes.HoldRecord // the attempts in progress, by job
	holders map[jobHolder]bool              // the entries of the jobs' locks
}

type jobHolder struct {
	name  string
	token uint64
}

func newJobRuns() jobRuns {
	return jobRuns{running: map[string][]recipes.HoldRecord{}, holders: map[jobHolder]bool{}}
}

// applyState returns the attempts in a job's new state.
func (r jobRuns) applyState(o recipes.Object) []recipes.HoldRecord {
	attempts := attemptHolds(o)
	delete(r.running, o.Name)
	for _, a := range attempts {
		if a.Ended.IsZero() {
			r.running[o.Name] = append(r.running[o.Name], a)
		}
	}
	return attempts
}

// applyHold returns the attempts that have ended together with h.
func (r jobRuns) applyHold(h *recipes.HoldRecord) (ended []recipes.HoldRecord) {
	if h.Kind != recipes.KindJob {
		return nil
	}
	if h.Ended.IsZero() {
		r.holders[jobHolder{h.Name, h.Token}] = true
		return nil
	}
	delete(r.holders, jobHolder{h.Name, h.Token})
	for _, a := range r.running[h.Name] {
		if a.Token == h.Token {
			ended = append(ended, abandoned(a, h.Ended.At))
		}
	}
	return ended
}

// orphans returns the attempts whose holder was already gone in the snapshot.
func (r jobRuns) orphans(now time.Time) (ended []recipes.HoldRecord) {
	for name, attempts := range r.running {
		for _, a := range attempts {
			if !r.holders[jobHolder{name, a.Token}] {
				ended = append(ended, abandoned(a, now))
			}
		}
	}
	return ended
}

// abandoned ends an attempt at an unknown time up to at. If its process does record an outcome, that takes precedence.
func abandoned(attempt recipes.HoldRecord, at time.Time) recipes.HoldRecord {
	attempt.End, attempt.Ended = recipes.EndUnknown, recipes.Moment{At: at, After: attempt.Granted.At}
	return attempt
}

// attemptHolds returns a job's current and last attempts as holds. Each hold's part is the tick, and its wait starts at
// the tick's time. The job's state includes the start and end times, so they are exact even if no client was watching.
func attemptHolds(o recipes.Object) (holds []recipes.HoldRecord) {
	s, err := job.StateOf(o)
	if err != nil {
		return nil // written by another program or a later version
	}
	attempts := []*job.Attempt{s.Last, s.Current, s.Manual}
	if recent := s.Recent(); len(recent) > 0 && recent[0].Manual != nil {
		attempts = append(attempts, &recent[0])
	}
	for _, a := range attempts {
		if a != nil {
			holds = append(holds, attemptHold(o.Name, a))
		}
	}
	return holds
}

func attemptHold(name string, a *job.Attempt) recipes.HoldRecord {
	h := recipes.HoldRecord{
		Kind: recipes.KindJob, Name: name, Part: a.Tick.UTC().Format(time.RFC3339), ID: fmt.Sprint("attempt-", a.Attempt),
		Session: a.Session, Owner: a.By, Token: a.Token, Since: a.Tick, Granted: recipes.Moment{At: a.Started}, Reason: a.Error,
	}
	if a.Manual != nil {
		h.ID = "manual-" + a.Manual.ID
	}
	switch a.Outcome {
	case job.Running:
		return h
	case job.Completed:
		h.End = recipes.EndDone
	case job.Failed:
		h.End = recipes.EndFailed
	default:
		h.End = recipes.EndUnknown
	}
	h.Ended.At = a.Ended
	if a.Ended.IsZero() { // the process died before it recorded the end
		h.Ended = recipes.Moment{At: time.Now(), After: a.Started}
	}
	return h
}
