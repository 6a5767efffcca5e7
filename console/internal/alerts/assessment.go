package alerts

import (
	"slices"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
)

// An Assessment lists the current problems, and what the evaluator can't know yet. A console that has just started
// must not report that there are no problems, because monitoring systems would take that for a recovery.
type Assessment struct {
	Problems []problems.Problem

	unread    []string           // the backends whose objects have not been evaluated yet
	lost      []string           // the backends whose objects may be out of date
	restoring []string           // the backends whose history has not been evaluated yet
	undecided []problems.Problem // see problems.Monitor.Undecided
}

// Assess returns the current assessment, which the caller owns.
func (e *Evaluator) Assess() Assessment {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.model.Now()
	a := Assessment{Problems: e.monitor.Problems(), undecided: e.monitor.Undecided(now)}
	e.markAcknowledged(a.Problems, now)
	for _, b := range live.NotLive(e.model.Backends()) {
		a.lost = append(a.lost, b.Name)
	}
	for _, name := range e.model.BackendNames() {
		if e.firstSynced[name].IsZero() {
			a.unread = append(a.unread, name)
		} else if e.restoring[name] {
			a.restoring = append(a.restoring, name)
		}
	}
	return a
}

// Unknown explains why the list of problems may be incomplete, for the given backends and the problems that include
// accepts.
func (a Assessment) Unknown(backends []string, include func(problems.Problem) bool) (reasons []string) {
	for _, name := range backends {
		switch {
		case slices.Contains(a.unread, name):
			reasons = append(reasons, name+" has not been read yet")
		case slices.Contains(a.restoring, name):
			reasons = append(reasons, "the history of "+name+" has not been read yet")
		}
	}
	for _, p := range a.undecided {
		if include(p) {
			reasons = append(reasons, p.Rule+" "+p.Name+": "+p.Text+", but the console does not know for how long")
		}
	}
	return reasons
}

// Complete reports whether all problems of a rule on a backend are known.
func (a Assessment) Complete(backend string, r problems.Rule) bool {
	switch {
	case r.When == problems.BackendAway:
		return true
	case slices.Contains(a.unread, backend), slices.Contains(a.lost, backend), needsHolds(r) && slices.Contains(a.restoring, backend):
		return false
	}
	return !slices.ContainsFunc(a.undecided, func(p problems.Problem) bool { return p.Backend == backend && p.Rule == r.ID })
}
