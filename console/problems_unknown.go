package console

import (
	"slices"
	"strings"

	"github.com/lockctl/lockctl/problems"
)

// A console that has just started must not report "no problems" before it knows, because monitoring takes that for a recovery.

// An assessment is what the judge has found, and what it can't know yet.
type assessment struct {
	found []problems.Problem
	// unread are the backends whose objects the judge has not evaluated yet, and restoring those whose history it has not.
	unread, restoring []string
	undecided         []problems.Problem // see problems.Monitor.Undecided
}

// needsHistory reports whether a rule finds problems that a restarted console learns from the history.
func needsHistory(r problems.Rule) bool {
	return !r.Off && (r.When == problems.Lost || r.When == problems.Leaderless)
}

func (j *judge) assess() assessment {
	j.mu.Lock()
	defer j.mu.Unlock()
	now := j.hub.now()
	a := assessment{found: j.monitor.Problems(), undecided: j.monitor.Undecided(now)}
	j.review(a.found, now)
	for _, b := range j.hub.backends {
		if j.looks[b.name].IsZero() {
			a.unread = append(a.unread, b.name)
		} else if j.restoring[b.name] {
			a.restoring = append(a.restoring, b.name)
		}
	}
	return a
}

// unknown explains why a hub's problems with the prefix may be incomplete.
func (a assessment) unknown(h *hub, prefix string) (reasons []string) {
	for _, b := range h.backends {
		switch {
		case slices.Contains(a.unread, b.name):
			reasons = append(reasons, b.name+" has not been read yet")
		case slices.Contains(a.restoring, b.name):
			reasons = append(reasons, "the history of "+b.name+" has not been read yet")
		}
	}
	for _, p := range a.undecided {
		if strings.HasPrefix(p.Name, prefix) && h.shows(p) {
			reasons = append(reasons, p.Rule+" "+p.Name+": "+p.Text+", but the console does not know for how long")
		}
	}
	return reasons
}

// complete reports whether all problems of a rule on a backend are known.
func (a assessment) complete(backend string, r problems.Rule) bool {
	switch {
	case r.When == problems.BackendAway:
		return true
	case slices.Contains(a.unread, backend), needsHistory(r) && slices.Contains(a.restoring, backend):
		return false
	}
	return !slices.ContainsFunc(a.undecided, func(p problems.Problem) bool { return p.Backend == backend && p.Rule == r.ID })
}
