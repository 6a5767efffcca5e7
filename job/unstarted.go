package job

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// A claim is an attempt with the record that preceded it.
type claim struct {
	attempt Attempt
	before  record
}

// undo returns r without the claim, or errNoChange if r has progressed beyond abandoning it.
func (c *claim) undo(r record) (record, error) {
	claimed := r.Write == c.before.Write+1 && c.attempt.same(r.Current)
	abandoned := r.Write == c.before.Write+2 && r.Current == nil && c.attempt.same(r.Last)
	if !claimed && !abandoned {
		return r, errNoChange
	}
	undone := c.before
	undone.Token, undone.Write = r.Token, r.Write+2 // the holder would take the next number for its own write
	return undone, nil
}

// returnUnstarted makes a tick due again if this process claimed it, but lost the lock before the run could start. Other
// processes cannot tell that from a crash during the run, so an outage at that moment would otherwise cost the tick.
func (r *runner) returnUnstarted(ctx context.Context) error {
	if r.unstarted == nil {
		return nil
	}
	if _, err := r.state.Update(ctx, r.unstarted.undo); err != nil && !errors.Is(err, errNoChange) {
		return fmt.Errorf("job %q: return a tick that never started: %w", r.name, err)
	}
	lock, err := r.client.Inspect(ctx, r.name)
	if err == nil && lock.Holding > 0 && lock.Entries[0].Token != r.unstarted.attempt.Token {
		_, err = r.client.Probe(ctx, r.name, lock.Entries[0]) // makes the holder read the state
	}
	if recipes.Retryable(err) {
		return err
	}
	r.unstarted = nil // without a probe, the holder finds the tick when it next writes
	return nil
}
