package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// A queueWorker claims and processes items.
type queueWorker struct {
	*runner.Runner
	queue *queue
	o     takeOptions
	tails runner.Tails

	reportedDue time.Time // the due time that reportDelay last logged
	nextReport  time.Time // the earliest time at which reportDelay reads the queue again
}

// follow processes items until it is interrupted, which is not an error.
func (w *queueWorker) follow(ctx context.Context) error {
	if err := w.processAll(ctx); ctx.Err() == nil {
		return interrupt.Ignore(err)
	}
	return nil
}

// processAll processes items until it is interrupted or cannot take another, and returns the reason. It continues after
// a failed command or a backend outage.
func (w *queueWorker) processAll(ctx context.Context) error {
	for wasUnavailable := false; ctx.Err() == nil; {
		shutdown, err := w.processNext(ctx)
		unavailable := isUnavailable(err)
		switch {
		case shutdown != nil:
			return &interrupt.Error{Signal: shutdown}
		case interrupt.Is(err):
			return err
		case err == nil, cmdutil.IsSilent(err): // a failed command has already been logged
		case unavailable && wasUnavailable: // log each outage only once
		case unavailable, runner.IsLost(err):
			w.Env.Logf("%v; continuing", err)
		default:
			return err
		}
		if wasUnavailable = unavailable; wasUnavailable {
			retry.Sleep(ctx, time.Second)
		}
	}
	return ctx.Err()
}

// processNext waits for an item and processes it. It returns the shutdown signal that arrived during processing, if
// any.
func (w *queueWorker) processNext(ctx context.Context) (shutdown os.Signal, err error) {
	w.Verbosef("waiting for an item from queue %q", w.Name)
	var ignored []os.Signal
	if w.o.follow || w.o.drain { // the sender cannot know whether a command is running
		ignored = runner.CommandSignals
	}
	take := w.queue.Take
	if w.o.drain {
		take = w.takeRemaining
	}
	endWait := func() {}
	if !w.o.follow && !w.o.drain && !w.Verbose { // an idle worker is not stuck
		endWait = w.ReportLongWait(fmt.Sprintf("an item from queue %q", w.Name))
	}
	waiting, stop := interrupt.OnSignal(ctx, w.Signals, ignored...)
	i, err := runner.Acquire(waiting, w.Runner, fmt.Sprintf("claim an item from queue %q", w.Name), take)
	endWait()
	stop()
	if err != nil {
		return nil, interrupt.Cause(waiting, w.explainPause(ctx, err))
	}
	if signaled := interrupt.Err(waiting); signaled != nil { // a signal can arrive together with the item
		return nil, w.release(i, signaled)
	}
	return w.process(i)
}

// explainPause adds a description of the pause to a timeout error if the queue is paused.
func (w *queueWorker) explainPause(ctx context.Context, err error) error {
	if e := (*cmdutil.ExitError)(nil); !errors.As(err, &e) || e.Code != cmdutil.ExitNotAcquired {
		return err
	}
	pause := w.readPause(ctx)
	if pause == nil {
		return err
	}
	return cmdutil.Errorf(cmdutil.ExitNotAcquired, "%w; the queue is %s", err, termtext.Escape(pause.String()))
}

// readPause returns the queue's pause for use in a message. It returns nil if there is none or the read fails.
func (w *queueWorker) readPause(ctx context.Context) *recipes.QueuePause {
	ctx, cancel := context.WithTimeout(ctx, runner.ReleaseTimeout)
	defer cancel()
	pause, _ := w.queue.Paused(ctx)
	return pause
}

// process runs the command or prints the item, and then acknowledges or returns the item.
func (w *queueWorker) process(i *item) (shutdown os.Signal, err error) {
	if len(w.Command) == 0 {
		if err := w.print(i); err != nil {
			return nil, w.release(i, err)
		}
		return nil, w.ack(i)
	}
	if err := runner.CheckOutput(w.Env.Stdout); err != nil { // SIGPIPE could kill the command partway through its work
		return nil, w.release(i, err)
	}
	text := output.PlainValue(i.Value)
	input, stop, err := pipeFrom(text)
	if err != nil {
		return nil, w.fail(i, err, "")
	}
	defer stop()
	w.Verbosef("processing item %s, attempt %d", i.ID(), i.Attempt())
	l := runner.Lease{Lease: i, What: w.what(i), Env: w.itemEnv(i, text), Stdin: input}
	tail := runner.NewStderrTail(w.Env.Stdout, w.Env.Stderr)
	l.Stdout, l.Stderr = tail.Files()
	r := w.Attempt(l, w.o.AttemptOptions)
	stderr := w.tails.Finish(tail)
	switch {
	case r.Err == nil:
		err = w.ack(i)
		if err == nil {
			w.WarnIfInterrupted(w.what(i), r)
		}
		return r.Shutdown, err
	case r.Forwarded != nil, runner.FailedToStart(r.Err), cmdutil.IsBrokenPipe(r.Err): // the item did not cause the failure
		return r.Shutdown, w.release(i, r.Err)
	}
	return r.Shutdown, w.fail(i, r.Err, stderr)
}

func (w *queueWorker) what(i *item) string { return fmt.Sprintf("item %s of queue %q", i.ID(), w.Name) }

// maxItemEnvSize limits the size of LOCKCTL_ITEM. Linux allows 128 KiB per variable.
const maxItemEnvSize = 64 << 10

func (w *queueWorker) itemEnv(i *item, text string) []string {
	env := []string{
		"LOCKCTL_NAME=" + w.Name, "LOCKCTL_ID=" + i.ID(), "LOCKCTL_ATTEMPT=" + strconv.Itoa(i.Attempt()),
		"LOCKCTL_TOKEN=" + statejson.Token(i.Token()),
	}
	if len(text) <= maxItemEnvSize && !strings.Contains(text, "\x00") {
		env = append(env, "LOCKCTL_ITEM="+text)
	}
	return env
}

// pipeFrom returns the read end of a pipe that yields text. The caller must call stop to close the pipe.
func pipeFrom(text string) (input *os.File, stop func(), err error) {
	r, pipe, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("create a pipe for the item: %w", err)
	}
	var writing sync.WaitGroup
	writing.Go(func() {
		_, _ = pipe.WriteString(text) // the command need not read it
		_ = pipe.Close()
	})
	return r, func() {
		_ = r.Close()
		_ = pipe.Close() // unblocks the writer
		writing.Wait()
	}, nil
}

func (w *queueWorker) print(i *item) error {
	return cmdrun.WriteResult(w.Env, output.CompactValue(i.Value), takeJSON{
		Header: output.NewHeader(w.Conn, w.Name),
		ID:     i.ID(), Attempt: i.Attempt(), Token: statejson.Token(i.Token()), Value: i.Value,
	})
}

// takeJSON is the JSON output of "lockctl queue take --ack".
type takeJSON struct {
	output.Header
	ID      string          `json:"id"`      // the item's ID
	Attempt int             `json:"attempt"` // the attempt number, starting at 1
	Token   string          `json:"token"`   // the claim's fencing token
	Value   json.RawMessage `json:"value"`   // the item's value
}

// ack acknowledges an item, which removes it from the queue.
func (w *queueWorker) ack(i *item) error {
	err := w.settle(i, i.Ack)
	switch {
	case errors.Is(err, recipes.ErrLost):
		return cmdutil.WithCode(cmdutil.ExitLost, err)
	case err == nil:
		w.Verbosef("%s is done", w.what(i))
	}
	return err
}

// fail returns an item to the queue, and records the attempt's error and the end of its standard error.
func (w *queueWorker) fail(i *item, result error, stderr string) error {
	failure := recipes.Failure{Error: result.Error(), Output: stderr}
	outcome := fmt.Sprintf("will be retried in %v", w.o.retryAfter)
	if i.Attempt() >= w.o.maxAttempts {
		outcome = "is now a dead letter"
	}
	return w.returnItem(i, func(ctx context.Context) error { return i.Fail(ctx, w.o.retryAfter, failure) }, outcome, result)
}

// release returns an item to the queue without counting the attempt.
func (w *queueWorker) release(i *item, result error) error {
	return w.returnItem(i, i.Release, "was returned to the queue", result)
}

// returnItem returns an item to the queue by calling settle, and logs the outcome. result is the reason, and takes
// precedence over any error from settle except a newly detected loss: an item that cannot be returned is redelivered as
// if its worker had crashed.
func (w *queueWorker) returnItem(i *item, settle func(context.Context) error, outcome string, result error) error {
	err := w.settle(i, settle)
	why := fmt.Sprintf("attempt %d", i.Attempt())
	switch {
	case cmdutil.IsSilent(result): // Main does not log this error
		why += fmt.Sprintf(" ended with %v", result)
	case cmdutil.IsBrokenPipe(result):
		why += " does not count, because the worker's output is closed"
	case interrupt.Is(result):
		why += fmt.Sprintf(" was %v", result)
	}
	switch {
	case errors.Is(err, recipes.ErrLost):
		if !runner.IsLost(result) {
			return cmdutil.WithCode(cmdutil.ExitLost, err)
		}
	case err != nil:
		w.Env.Logf("%v", err)
	default:
		w.Env.Logf("%s %s: %s", w.what(i), outcome, why)
	}
	return result
}

// settle calls do to acknowledge or return an item. It retries until the backend responds, a signal arrives, or the
// claim is lost, because no other worker can claim an unsettled item while this process is alive.
func (w *queueWorker) settle(i *item, do func(context.Context) error) error {
	for logged := false; ; logged = true {
		ctx, cancel := context.WithTimeout(i.Context(), runner.ReleaseTimeout)
		err := do(ctx)
		cancel()
		if !isUnavailable(err) || len(w.Signals) > 0 {
			return err
		}
		if !logged && i.Context().Err() == nil {
			w.Env.Logf("%v; retrying", err)
		}
		retry.Sleep(i.Context(), 100*time.Millisecond)
	}
}

// isUnavailable reports whether err is a backend outage that has not caused a loss.
func isUnavailable(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrLost)
}
