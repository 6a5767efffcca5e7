package queues

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// drain processes items until none is pending. It returns nil only if the queue is then empty, so an interruption is an
// error.
func (w *queueWorker) drain(ctx context.Context) error {
	if pause := w.readPause(ctx); pause != nil && !pause.Until.IsZero() && !w.Quiet {
		w.Env.Logf("queue %q is %s; any pending items wait until then", w.Name, pause)
	}
	err := w.run(ctx)
	switch {
	case err == nil:
		w.Verbosef("queue %q is drained", w.Name)
		return nil
	case errors.Is(err, recipes.ErrDeadLetters):
		return cmdutil.Errorf(cmdutil.ExitDeadLetters, "%w; list them with: lockctl queue ls %s", err, explain.NameArgument(w.Name))
	case errors.Is(err, recipes.ErrPaused):
		if pause := w.readPause(ctx); pause != nil {
			err = fmt.Errorf("%w; it was %s", err, pause)
		}
		return cmdutil.Errorf(cmdutil.ExitPaused, "%w; resume it with: lockctl queue resume %s", err, explain.NameArgument(w.Name))
	case cmdutil.IsContended(err):
		return w.explainPending(ctx, err)
	case interrupt.Is(err):
		return w.explainInterruption(ctx, err)
	}
	return err
}

// readPause returns the queue's pause for use in a message. It returns nil if there is none or the read fails.
func (w *queueWorker) readPause(ctx context.Context) *recipes.QueuePause {
	ctx, cancel := context.WithTimeout(ctx, runner.ReleaseTimeout)
	defer cancel()
	pause, _ := w.queue.Paused(ctx)
	return pause
}

const (
	// reportDelayPerItem spaces out the calls of reportDelay in a large queue, because each counts all items.
	reportDelayPerItem = 10 * time.Millisecond
	// maxListed is the size of the largest queue whose items reportDelay reads, which includes their values.
	maxListed = 200
)

// reportDelay logs when the next delayed item is due, once per due time. It ignores errors, which the wait reports.
func (w *queueWorker) reportDelay(ctx context.Context) {
	start := time.Now()
	if start.Before(w.nextReport) {
		return
	}
	pending, err := w.queue.Len(ctx)
	w.nextReport = start.Add(time.Duration(pending) * reportDelayPerItem)
	if pending > maxListed && w.ReportsWaits() {
		w.Env.Logf("waiting for one of the %d pending items in queue %q to become available", pending, w.Name)
	}
	if pending > maxListed || err != nil {
		return
	}
	var due time.Time
	delayed := 0
	for i, err := range w.queue.Scan(ctx, recipes.ItemDelayed) {
		if err != nil {
			return
		}
		delayed++
		if due.IsZero() || i.Due.Before(due) {
			due = i.Due
		}
	}
	if delayed > 0 && !due.Equal(w.reportedDue) {
		w.reportedDue = due
		w.Env.Logf("waiting for %s in queue %q; the next is due at %s", human.Count(delayed, "delayed item"), w.Name, due.UTC().Format(time.RFC3339))
	}
}

// explainInterruption adds to an interruption whether work remains. The exit code is that of the signal either way, so
// that an interrupted script does not continue with its next step.
func (w *queueWorker) explainInterruption(ctx context.Context, err error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // an outage must not delay the shutdown
	defer cancel()
	switch n, readErr := w.queue.Len(ctx); {
	case readErr != nil:
		return fmt.Errorf("%w while draining queue %q", err, w.Name)
	case n == 0:
		return fmt.Errorf("%w; queue %q has no pending items", err, w.Name)
	}
	return fmt.Errorf("%w before queue %q was drained", err, w.Name)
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
