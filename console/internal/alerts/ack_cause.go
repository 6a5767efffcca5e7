package alerts

import (
	"strings"
	"time"

	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// One audit entry acknowledges all losses with one problems.Cause, including those that are reported later. An entry needs
// the name of an object, so it has that of one lost lock. Its Part describes the cause instead of naming a rule, as in
// "outage at 2026-03-01T03:00:00Z". No rule has such a name, so earlier versions of lockctl ignore the entry.

const (
	causeTimePrefix = " at "
	maxCauseHost    = 200 // bytes; the store keeps 256 of Act.Part
)

// causeLabel identifies a cause, except for its time. A process's failure can turn out to be its host's, so both have the
// same label.
func causeLabel(c *problems.Cause) string {
	if c.Kind == problems.CauseOutage {
		return "outage"
	}
	return "losses on " + strings.ToValidUTF8(c.Host[:min(len(c.Host), maxCauseHost)], "")
}

// causeAck returns the latest audit entry about the cause of a problem, or nil. It does not compare IDs, because
// consoles notice a cause at different times.
func (s *ackState) causeAck(p problems.Problem) (about subject, latest *ack) {
	prefix := causeLabel(p.Cause) + causeTimePrefix
	for candidate, a := range s.latest {
		text, ok := strings.CutPrefix(candidate.rule, prefix)
		if !ok || candidate.backend != p.Backend || p.Cause.Since.After(a.At) || latest != nil && !a.At.After(latest.At) {
			continue
		}
		if since, err := time.Parse(time.RFC3339, text); err == nil && since.Sub(p.Cause.Since).Abs() < MaxClockSkew {
			about, latest = candidate, a
		}
	}
	return about, latest
}

// ForCause returns act as an entry about the cause of a problem, which must have one.
func (e *Evaluator) ForCause(p problems.Problem, act recipes.Act) recipes.Act {
	e.mu.Lock()
	defer e.mu.Unlock()
	act.Kind, act.Name = recipes.Kind(p.Kind), p.Name
	act.Part = causeLabel(p.Cause) + causeTimePrefix + p.Cause.Since.Format(time.RFC3339)
	if about, known := e.acks.causeAck(p); known != nil { // replace that entry, even if its lock is no longer reported
		act.Kind, act.Name, act.Part = about.family, about.name, about.rule
	}
	return act
}

// SharedCause returns the cause that all problems have in common, or nil.
func SharedCause(all []problems.Problem) (shared *problems.Cause) {
	for _, p := range all {
		if p.Cause == nil || shared != nil && p.Cause.ID != shared.ID {
			return nil
		}
		shared = p.Cause
	}
	return shared
}
