package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/interrupt"
	"github.com/lockctl/lockctl/internal/cli/runner"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/recipes"
)

// drain processes items until none is pending. It returns nil only if the queue is then empty, so an interruption is an
// error.
func (w *queueWorker) drain(ctx context.Context) error {
	if pause := w.readPause(ctx); pause != nil && !pause.Until.IsZero() && !w.Quiet {
		w.Env.Logf("queue %q is %s; any pending items wait until then", w.Name, pause)
	}
	err := w.processAll(ctx)
	switch {
	case errors.Is(err, recipes.ErrDrained):
		w.Verbosef("queue %q is drained", w.Name)
		return nil
	case errors.Is(err, recipes.ErrDeadLetters):
		return cmdutil.Errorf(cmdutil.ExitDeadLetters, "%w; list them with: lockctl queue ls %s", err, nameArgument(w.Name))
	case errors.Is(err, recipes.ErrPaused):
		if pause := w.readPause(ctx); pause != nil {
			err = fmt.Errorf("%w; it was %s", err, pause)
		}
		return cmdutil.Errorf(cmdutil.ExitPaused, "%w; resume it with: lockctl queue resume %s", err, nameArgument(w.Name))
	case cmdutil.IsContended(err):
		return w.explainPending(ctx, err)
	case interrupt.Is(err):
		return fmt.Errorf("%w before queue %q was drained", err, w.Name)
	}
	return err
}

// explainPending adds the number of pending items to a timeout error.
func (w *queueWorker) explainPending(ctx context.Context, err error) error {
	ctx, cancel := context.WithTimeout(ctx, runner.ReleaseTimeout)
	defer cancel()
	if n, readErr := w.queue.Len(ctx); readErr == nil && n > 0 {
		return fmt.Errorf("%w; %s still pending", err, human.Count(n, "item"))
	}
	return err
}
