package console

import (
	"context"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/problems"
)

// restoreProblems replays a backend's history to the evaluator. Outages come first, so that restored losses are announced
// with their cause. A failure to read them is not retried, because it would delay the losses.
func (c *Console) restoreProblems(ctx context.Context, w *history.Writer) {
	now := c.opts.Now()
	recent := history.Period{From: now.Add(-2 * problems.LostFor), Until: now}
	if coverage, err := w.ReadCoverage(ctx, recent, now); err == nil {
		for _, outage := range coverage.Outages(recent) {
			c.alerts.RestoreOutage(w.Backend, outage.From, outage.Until)
		}
	}
	w.Restore(ctx, c.opts.Rules, c.catchUpTimeout)
}
