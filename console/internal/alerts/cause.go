package alerts

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// An acknowledgement applies to one occurrence of a problem. A console that has not watched the problem continuously
// must determine whether the occurrence is still the same, so the audit entry lists the problem's causes in Act.Before.
// Earlier versions of lockctl ignore that field.

const (
	causesPrefix = "causes"
	// maxCauses is how many causes an acknowledgement lists. The store keeps 256 bytes of Act.Before.
	maxCauses = 16
)

// A cause sustains a problem for as long as it exists: a hold, a dead letter, or a job's latest success.
type cause struct {
	id    string
	since time.Time // it did not exist earlier
}

func newCause(since time.Time, identity ...any) cause {
	sum := sha256.Sum256(fmt.Appendln(nil, identity...))
	return cause{hex.EncodeToString(sum[:4]), since}
}

// causesOf returns the causes of a problem, or nil for a condition whose Problem.Since identifies the occurrence.
func causesOf(when problems.Condition, o recipes.Object) (all []cause) {
	switch when {
	case problems.Held:
		for i, since := range o.HoldingSince[:min(o.Holding, len(o.HoldingSince))] {
			all = append(all, newCause(since, o.Entries[i].ID))
		}
	case problems.DeadLetters:
		s, _ := o.State.(recipes.QueueState)
		for _, item := range s.Items {
			if item.Dead != "" {
				all = append(all, newCause(item.At, item.ID, item.At.UnixNano()))
			}
		}
	case problems.JobFailed:
		if s, err := job.StateOf(o); err == nil {
			all = append(all, newCause(s.Completed, s.Completed.UTC().Format(time.RFC3339Nano)))
		}
	}
	return all
}

// Causes returns the text that an acknowledgement of the problem stores. It samples the causes if there are many.
func (e *Evaluator) Causes(p problems.Problem) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := causesOf(e.conditions[p.Rule], e.monitor.Subject(p))
	if len(all) == 0 {
		return ""
	}
	words := []string{causesPrefix}
	for i, n := 0, min(len(all), maxCauses); i < n; i++ {
		words = append(words, all[i*len(all)/n].id)
	}
	return strings.Join(words, " ")
}

// parseCauses returns the IDs in the text, or nil if an earlier version of lockctl wrote the acknowledgement.
func parseCauses(text string) []string {
	if ids, ok := strings.CutPrefix(text, causesPrefix+" "); ok {
		return strings.Fields(ids)
	}
	return nil
}

// covers reports whether an acknowledgement is for the present occurrence of a problem. Without evidence for that, the
// problem is reported again: a repeated alert does less harm than a suppressed one.
func (e *Evaluator) covers(a *ack, p problems.Problem) bool {
	when := e.conditions[p.Rule]
	opened, ok := e.acks.opened[subjectOf(p)]
	watched := ok && !opened.After(a.At) // without interruption since the acknowledgement
	switch {
	case when == problems.Held: // the lock can change hands without the problem ending
		return e.sameCause(a, p)
	case when == problems.Lost: // the history can report an earlier loss before the latest one
		return watched || e.sameCause(a, p)
	case when == problems.Leaderless && e.acks.elected[electionSubject(p.Backend, p.Name)].After(a.At):
		return false
	case !a.confirmed:
		a.confirmed = watched || !e.beganLater(p, a.At) && e.sameCause(a, p)
	}
	return a.confirmed
}

// sameCause reports whether something that caused the problem when it was acknowledged still does.
func (e *Evaluator) sameCause(a *ack, p problems.Problem) bool {
	when := e.conditions[p.Rule]
	if all := causesOf(when, e.monitor.Subject(p)); all != nil {
		return slices.ContainsFunc(all, func(c cause) bool {
			return slices.Contains(a.causes, c.id) || a.causes == nil && !c.since.After(a.At)
		})
	}
	if when == problems.BackendAway && e.firstSynced[p.Backend].IsZero() { // Since is when this console started
		return true
	}
	// The store does not record when a leader or a job went missing, so Since is when this console first noticed.
	missing := when == problems.Leaderless || when == problems.JobLate && e.monitor.Subject(p).Gone()
	return !p.Since.After(a.At) || missing && (!p.Since.After(e.firstSynced[p.Backend]) || p.Since.Equal(e.expectedSince))
}

// beganLater reports whether this console saw the problem begin after the given time. A problem that already existed
// when the console started may be older than it seems.
func (e *Evaluator) beganLater(p problems.Problem, at time.Time) bool {
	since := p.Since
	if since.IsZero() {
		since = p.Begun
	}
	first, synced := e.firstSynced[p.Backend]
	return synced && p.Begun.After(at.Add(MaxClockSkew)) && since.After(first.Add(MaxClockSkew)) && !since.Equal(e.expectedSince)
}
