package record

import (
	"fmt"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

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
