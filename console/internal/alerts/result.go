package alerts

import (
	"slices"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A Result is the immutable outcome of an evaluation.
type Result struct {
	Groups     []Group // most severe first
	Incomplete bool    // some rules could not be evaluated yet
	replaced   chan struct{}
}

// Replaced returns a channel that is closed when the evaluator publishes its next result.
func (r *Result) Replaced() <-chan struct{} { return r.replaced }

// A Group is a set of problems that are shown and acknowledged together. A lock's long hold and long wait form one
// group. Every other problem is a group of its own.
type Group struct {
	Key        string             // the object's key in the model
	Problems   []problems.Problem // never empty
	Contention bool               // it concerns who holds a lock and for how long
	Deadlock   bool               // it reports the object's part in a deadlock
	Event      bool               // it reports a past event instead of an ongoing condition
}

// Object returns the kind and name of the group's object. The name is empty if the group concerns a backend.
func (g Group) Object() recipes.Object { return objectOf(g.Problems[0]) }

func objectOf(p problems.Problem) recipes.Object {
	return recipes.Object{Kind: recipes.Kind(p.Kind), Name: p.Name}
}

// Key returns the key of a problem's object in the model.
func Key(p problems.Problem) string { return live.Key(p.Backend, objectOf(p)) }

// Acknowledged reports whether all of the group's problems are acknowledged.
func (g Group) Acknowledged() bool {
	return !slices.ContainsFunc(g.Problems, func(p problems.Problem) bool { return p.Acknowledged == nil })
}

// Group combines problems into groups, keeping their order.
func (e *Evaluator) Group(found []problems.Problem) (groups []Group) {
	contended := map[string]int{} // indexes into groups, by key
	for _, p := range found {
		when := e.conditions[p.Rule]
		g := Group{Key(p), []problems.Problem{p}, when == problems.Held || when == problems.Waiting, when == problems.Deadlock, when == problems.Lost}
		if i, ok := contended[g.Key]; ok && g.Contention {
			groups[i].Problems = append(groups[i].Problems, p)
			continue
		}
		if g.Contention {
			contended[g.Key] = len(groups)
		}
		groups = append(groups, g)
	}
	return groups
}

// WithError restores the error message that [Config.Redact] removed from a problem's text, by evaluating the rule
// against s. If s comes from a user's own model, the error reaches exactly the users who may see it. s may be nil.
func (e *Evaluator) WithError(p problems.Problem, s *live.Snapshot) problems.Problem {
	if when := e.conditions[p.Rule]; s == nil || !e.config.Redact || when != problems.JobFailed && when != problems.DeadLetters {
		return p
	}
	i := slices.IndexFunc(e.config.Rules, func(r problems.Rule) bool { return r.ID == p.Rule })
	found := live.Recover(func() []problems.Problem {
		return problems.Evaluate(e.config.Rules[i:i+1], source(*s.Backend), []recipes.Object{s.Object}, e.model.Now())
	}, func(string) []problems.Problem { return nil })
	if len(found) == 1 {
		p.Text = found[0].Text
	}
	return p
}
