package console

import (
	"github.com/lockctl/lockctl/console/internal/alerts"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/problems"
)

// WithErrors returns an active problem with the error of its job or its dead letters in the text, for a receiver that may see
// values. [Options.OnProblem] and [Options.OnProblemUpdate] may call it.
func (c *Console) WithErrors(p problems.Problem) problems.Problem {
	return c.withErrorsFrom(c.model, p)
}

// withErrorsFrom adds only the errors that the model has. That of a restricted user has none.
func (c *Console) withErrorsFrom(model *live.Model, p problems.Problem) problems.Problem {
	var s *live.Snapshot
	model.View(func(tx live.Tx) { s = tx.Get(alerts.Key(p)) })
	return c.alerts.WithError(p, s)
}
