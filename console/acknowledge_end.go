package console

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/problems"
	"github.com/lockctl/lockctl/recipes"
)

// A resolution is the audit entry that ends an acknowledgement together with its problem. Without it, a console that starts
// later would apply the acknowledgement to a recurrence with the same cause, such as a requeued item that fails again.
type resolution struct {
	backend string
	act     recipes.Act
}

// queueResolution notes that a problem is over whose acknowledgement was made at that time. The caller holds the mutex.
func (j *judge) queueResolution(c problems.Change, acknowledgedAt time.Time) {
	p := c.Problem
	act := recipes.Act{
		Do: recipes.ActUnacknowledge, Kind: recipes.Kind(p.Kind), Name: p.Name, Part: p.Rule, Reason: "the problem was resolved",
		At: c.Over.UTC(), // so that a later acknowledgement wins, however late this entry is stored
	}
	if !act.At.After(acknowledgedAt) { // by another console's clock
		act.At = acknowledgedAt.Add(time.Millisecond)
	}
	j.resolved = append(j.resolved, resolution{p.Backend, act})
	select {
	case j.resolve <- struct{}{}:
	default:
	}
}

func (j *judge) takeResolutions() []resolution {
	j.mu.Lock()
	defer j.mu.Unlock()
	taken := j.resolved
	j.resolved = nil
	return taken
}

// storeResolutions writes resolutions until the context is canceled, and retries while a backend is unreachable. A read-only
// console writes nothing.
func (c *Console) storeResolutions(ctx context.Context) {
	var failed []resolution
	for {
		var again <-chan time.Time
		if len(failed) > 0 {
			again = time.After(retry.Jitter(recordPause))
		}
		select {
		case <-ctx.Done():
			return
		case <-c.judge.resolve:
		case <-again:
		}
		retries, pending := len(failed), append(failed, c.judge.takeResolutions()...)
		failed = nil
		for i, r := range pending {
			err := c.storeResolution(ctx, r)
			if err != nil && i >= retries && ctx.Err() == nil {
				c.opts.Warn(fmt.Sprintf("cannot record that the acknowledged problem with %q on %s was resolved: %v", r.act.Name, r.backend, err))
			}
			if errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
				failed = append(failed, r)
			}
		}
	}
}

func (c *Console) storeResolution(ctx context.Context, r resolution) error {
	if !c.changeable() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, actPatience)
	defer cancel()
	r.act.By = visitor{}.owner()
	r.act.By.User = "" // the console does this by itself, so the account that runs it must not appear as the operator
	return c.noteAct(ctx, r.backend, r.act)
}
