package problems

import "time"

// EvaluateFreezes returns the [MalformedFreeze] problems of a backend. malformed is the message of the ErrConflict that
// recipes.Client.Freezes has returned, or "" if it has not.
func EvaluateFreezes(rules []Rule, source Source, malformed string, now time.Time) (all []Problem) {
	for _, rule := range rules {
		if f, ok := rule.findMalformedFreeze(source.Name, malformed); ok {
			all = append(all, f.problem(source, now))
		}
	}
	return all
}

// Freezes informs the monitor whether a backend has a malformed freeze. See [EvaluateFreezes].
func (m *Monitor) Freezes(source Source, malformed string, now time.Time) {
	s := m.stateFor(source, "")
	s.malformed = malformed
	m.evaluate(s, now)
}

func (r Rule) findMalformedFreeze(backend, malformed string) (finding, bool) {
	r, ok := r.forName(backend)
	return finding{rule: r, text: func() string { return clip(malformed) }}, ok && r.When == MalformedFreeze && malformed != ""
}
