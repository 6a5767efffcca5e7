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

// WithError restores the error message that a problem's text omits, by evaluating the rule
// against s. If s comes from a user's own model, the error reaches exactly the users who may see it. s may be nil.
func (e *Evaluator) WithError(p problems.Problem, s *live.Snapshot) problems.Problem {
	if when := e.conditions[p.Rule]; s == nil || when != problems.JobFailed && when != problems.DeadLetters {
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
