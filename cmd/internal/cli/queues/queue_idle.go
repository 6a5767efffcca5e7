package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// errIdle stops a worker that has had no item for --timeout.
var errIdle = errors.New("no item arrived within --timeout")

// startIdle starts a period in which the worker has no item.
func (w *queueWorker) startIdle() {
	w.Verbosef("waiting for an item from queue %q", w.Name)
	w.Env.NotifyStatus(fmt.Sprintf("waiting: claim an item from queue %q", w.Name))
	w.endIdle = cmdutil.Go(w.ctx, w.whileIdle)
}

// whileIdle enforces --timeout, and explains a wait that would otherwise look like a hang, until ctx is canceled.
func (w *queueWorker) whileIdle(ctx context.Context) {
	if w.Timeout > 0 {
		defer time.AfterFunc(w.Timeout, func() { w.stop(errIdle) }).Stop()
	}
	switch {
	case w.o.single() && !w.Verbose:
		defer w.ReportLongWait(fmt.Sprintf("an item from queue %q", w.Name))()
	case w.o.drain && !w.Quiet && retry.Sleep(ctx, time.Second) == nil:
		w.reportDelay(ctx)
	}
	<-ctx.Done()
}

// timeoutError returns the error for --timeout, which names an outage or a pause. The caller holds w.mu.
func (w *queueWorker) timeoutError(ctx context.Context) error {
	message := fmt.Sprintf("claim an item from queue %q: timed out after %v", w.Name, w.Timeout)
	ctx, cancel := context.WithTimeout(ctx, runner.ReleaseTimeout)
	defer cancel()
	var pause *recipes.QueuePause
	down := w.Conn.SessionID() == ""
	if !down {
		var err error
		pause, err = w.queue.Paused(ctx)
		down = err != nil && w.outage != nil
	}
	switch {
	case down:
		return cmdutil.Errorf(cmdutil.ExitUnavailable, "%s because the backend is unavailable: %s", message, cmp.Or(cmdutil.Outage(w.outage), "no reply"))
	case pause != nil:
		return cmdutil.Contendedf("%s; the queue is %s", message, termtext.Escape(pause.String()))
	}
	return cmdutil.Contendedf("%s", message)
}
