package queues

import (
	"context"
	"errors"
	"math"
	"os"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

// A queueWorker runs recipes.Queue.Work, and adds signals, messages and exit codes.
type queueWorker struct {
	*runner.Runner
	queue *queue
	o     takeOptions

	ctx  context.Context // canceled with the reason to take no more items
	stop context.CancelCauseFunc

	mu       sync.Mutex
	commands map[*item]chan os.Signal // the signals for each running command
	busy     int                      // the number of items that are being processed or settled
	endIdle  func()                   // stops whileIdle
	session  string                   // the first session, without --follow and --drain
	outage   error                    // nil unless the backend is unavailable
	finished bool                     // the only item has been processed, without --follow and --drain
	result   error                    // that item's outcome

	outputMu sync.Mutex // guards tails and the printing of items
	tails    runner.Tails

	reportedDue time.Time // the due time that reportDelay last logged
	nextReport  time.Time // the earliest time at which reportDelay reads the queue again
}

// follow processes items until it is interrupted, which is not an error.
func (w *queueWorker) follow(ctx context.Context) error {
	if err := w.run(ctx); ctx.Err() == nil {
		return interrupt.Ignore(err)
	}
	return nil
}

// run processes items, and returns the reason why it stopped, or the outcome of the only item.
func (w *queueWorker) run(ctx context.Context) error {
	w.ctx, w.stop = context.WithCancelCause(w.WithEnclosing(ctx))
	w.commands = map[*item]chan os.Signal{}
	w.startIdle()
	done := make(chan error, 1)
	go func() { done <- w.work() }() // if await abandons it, closing the client ends it
	err := w.await(done)
	w.stop(err)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.endIdle()
	switch {
	case w.finished:
		return w.result
	case errors.Is(err, errIdle):
		return w.timeoutError(ctx)
	}
	return err
}

func (w *queueWorker) work() error {
	if w.o.single() {
		if err := w.Conn.OpenSession(w.ctx); err != nil {
			return interrupt.Cause(w.ctx, err)
		}
		w.session = w.Conn.SessionID()
	}
	taking, stopTaking := context.WithCancel(w.ctx)
	defer stopTaking()
	return w.queue.Work(taking, func(_ context.Context, i *item) error {
		if w.o.single() {
			stopTaking() // the acknowledgment must not take another item
		}
		return w.handle(i)
	}, &recipes.WorkOptions{
		Concurrency: w.o.concurrency, Drain: w.o.drain, Backoff: w.o.retry.backoff(), Notify: w.report,
		ShutdownTimeout: math.MaxInt64, // Runner.Attempt applies --finish and --max-run, by sending signals
	})
}

// await handles signals until the work is done. A signal also ends the wait for a backend that does not confirm an outcome.
func (w *queueWorker) await(done <-chan error) error {
	var giveUp <-chan time.Time
	for {
		select {
		case err := <-done:
			return err
		case sig := <-w.Signals:
			if w.signal(sig) && giveUp == nil {
				giveUp = time.After(runner.ReleaseTimeout)
			}
		case <-giveUp:
			if w.o.single() {
				return cmdutil.Errorf(cmdutil.ExitUnavailable, "%w before the backend confirmed the item's outcome", context.Cause(w.ctx))
			}
			return context.Cause(w.ctx)
		}
	}
}

// signal passes sig to the running commands. It reports whether the worker is shutting down and no command is left.
func (w *queueWorker) signal(sig os.Signal) (noneLeft bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// With --follow and --drain, the sender of a command's signal cannot know whether a command is running.
	if !runner.IsCommandSignal(sig) || w.o.single() && w.busy == 0 {
		w.stop(&interrupt.Error{Signal: sig})
	}
	for _, signals := range w.commands {
		select {
		case signals <- sig:
		default: // the command already has plenty of signals pending
		}
	}
	return w.ctx.Err() != nil && len(w.commands) == 0
}

// handle processes an item for recipes.Queue.Work.
func (w *queueWorker) handle(i *item) error {
	signals := make(chan os.Signal, 16)
	w.mu.Lock()
	w.endIdle()
	w.busy++
	if w.busy == 1 && w.Concurrent {
		w.Env.NotifyStatus("processing items")
	}
	w.commands[i] = signals
	stopped := context.Cause(w.ctx)
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.commands, i)
	}()
	if stopped != nil { // a signal can arrive together with the item
		return uncounted{stopped, 0}
	}
	return w.process(i, signals)
}

// report logs an event, and decides whether the worker continues.
func (w *queueWorker) report(e recipes.WorkEvent) {
	if e.Kind == recipes.WorkUnavailable || e.Kind == recipes.WorkRecovered {
		w.reportOutage(e)
		return
	}
	err := w.logOutcome(e)
	switch {
	case w.o.single():
		w.stop(nil)
	case err == nil, cmdutil.IsSilent(err), interrupt.Is(err), errors.Is(err, errIdle): // already logged
	case w.ctx.Err() != nil:
		if e.Kind == recipes.WorkUnsettled && !errors.Is(err, recipes.ErrClosed) {
			w.Env.Logf("%v", err)
		}
	case runner.IsLost(err):
		w.Env.Logf("%v; continuing", err)
	default:
		w.stop(err)
	}
	w.mu.Lock()
	w.finished, w.result = w.o.single() && !errors.Is(err, errIdle), err
	w.busy--
	if w.busy == 0 && w.ctx.Err() == nil {
		w.startIdle()
	}
	w.mu.Unlock()
}

func (w *queueWorker) reportOutage(e recipes.WorkEvent) {
	w.mu.Lock()
	w.outage = e.Err
	w.mu.Unlock()
	switch {
	case e.Kind == recipes.WorkRecovered:
		w.Env.Logf("the backend is available again")
	case e.ID != "" || !w.o.single() && w.Conn.SessionID() != "":
		w.Env.Logf("%v; retrying", e.Err)
	case w.o.single() && w.Conn.SessionID() == w.session: // only a worker that has lost its session waits for the backend
		w.stop(e.Err)
	default:
		w.Env.Logf("%v; rejoining the wait queue", e.Err)
	}
}
