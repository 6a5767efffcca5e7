package console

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

// An acknowledgement is for one occurrence of a problem. A console that has not watched the problem since then must find out
// whether it is still that occurrence, so the audit entry lists the causes in Act.Before, which earlier versions ignore.

const (
	causesPrefix = "causes"
	// maxCauses is how many causes an acknowledgement lists. The store keeps 256 bytes of Act.Before.
	maxCauses = 16
)

// A cause keeps a problem going for as long as it exists: a hold, a dead letter, or a job's latest success.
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

// causes returns the text that an acknowledgement of the problem stores, with an even sample if there are many causes.
func (j *judge) causes(p problems.Problem) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := causesOf(j.when[p.Rule], j.monitor.Subject(p))
	if len(all) == 0 {
		return ""
	}
	words := []string{causesPrefix}
	for i, n := 0, min(len(all), maxCauses); i < n; i++ {
		words = append(words, all[i*len(all)/n].id)
	}
	return strings.Join(words, " ")
}

// readCauses returns the IDs in the text, nil for an acknowledgement of an earlier version.
func readCauses(text string) []string {
	if ids, ok := strings.CutPrefix(text, causesPrefix+" "); ok {
		return strings.Fields(ids)
	}
	return nil
}

// covers reports whether an acknowledgement is for the present occurrence of a problem. Without evidence for that, the
// problem is reported again: a repeated alert does less harm than a suppressed one.
func (j *judge) covers(a *acknowledged, p problems.Problem) bool {
	when := j.when[p.Rule]
	opened, ok := j.opened[matterOf(p)]
	watched := ok && !opened.After(a.At) // without interruption since the acknowledgement
	switch {
	case when == problems.Held: // the lock can change hands without the problem ending
		return j.sameCause(a, p)
	case when == problems.Lost: // the history can report an earlier loss before the latest one
		return watched || j.sameCause(a, p)
	case when == problems.Leaderless && j.elected[matter{p.Backend, p.Name, "", recipes.KindLock}].After(a.At):
		return false
	case !a.confirmed:
		a.confirmed = watched || !j.beganLater(p, a.At) && j.sameCause(a, p)
	}
	return a.confirmed
}

// sameCause reports whether something that caused the problem when it was acknowledged still does.
func (j *judge) sameCause(a *acknowledged, p problems.Problem) bool {
	when := j.when[p.Rule]
	if all := causesOf(when, j.monitor.Subject(p)); all != nil {
		return slices.ContainsFunc(all, func(c cause) bool {
			return slices.Contains(a.causes, c.id) || a.causes == nil && !c.since.After(a.At)
		})
	}
	// The store does not say since when a leader or a job is missing, so Since is when this console first noticed it.
	missing := when == problems.Leaderless || when == problems.JobLate && j.monitor.Subject(p).Gone()
	return !p.Since.After(a.At) || missing && (!p.Since.After(j.looks[p.Backend]) || p.Since.Equal(j.expected))
}

// beganLater reports whether this console saw the problem begin after a moment. A problem that was there when the console
// started may be older than it seems.
func (j *judge) beganLater(p problems.Problem, at time.Time) bool {
	since := p.Since
	if since.IsZero() {
		since = p.Begun
	}
	first, synced := j.looks[p.Backend]
	return synced && p.Begun.After(at.Add(clockSlack)) && since.After(first.Add(clockSlack)) && !since.Equal(j.expected)
}
