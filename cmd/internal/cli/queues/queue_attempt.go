package queues

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

// process runs the command or prints the item, and returns the result for recipes.Queue.Work.
func (w *queueWorker) process(i *item, signals <-chan os.Signal) error {
	if len(w.Command) == 0 {
		if err := w.print(i); err != nil {
			return uncounted{err, 0}
		}
		return nil
	}
	if err := runner.CheckOutput(w.Env.Stdout); err != nil { // SIGPIPE could kill the command partway through its work
		return uncounted{err, 0}
	}
	text := output.PlainValue(i.Value)
	input, stop, err := runner.OpenInput(text)
	if err != nil {
		return uncounted{fmt.Errorf("create a pipe for the item: %w", err), 0}
	}
	defer stop()
	w.Verbosef("processing item %s, attempt %d", i.ID(), i.Attempt())
	l := runner.Lease{Lease: i, What: w.what(i.ID()), Env: w.itemEnv(i, text), Stdin: input}
	tail := runner.NewStderrTail(w.Env.Stdout, w.Env.Stderr, w.o.StoreOutput)
	l.Stdout, l.Stderr = tail.Files()
	r := w.WithSignals(signals).Attempt(l, w.o.AttemptOptions)
	w.outputMu.Lock()
	stderr := w.tails.Finish(tail)
	w.outputMu.Unlock()
	switch {
	case r.Err == nil:
		return nil
	case r.Interrupted(), runner.FailedToStart(r.Err), cmdutil.IsBrokenPipe(r.Err): // the item did not cause the failure
		return uncounted{r.Err, 0}
	case cmdutil.IsSilent(r.Err) && !r.TimedOut:
		r.Err = w.o.retry.classify(r.Err)
	}
	return recipes.WithOutput(r.Err, stderr)
}

func (w *queueWorker) what(id string) string { return fmt.Sprintf("item %s of queue %q", id, w.Name) }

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

func (w *queueWorker) print(i *item) error {
	w.outputMu.Lock()
	defer w.outputMu.Unlock()
	text := output.PlainValue(i.Value)
	if strings.ContainsAny(text, "\r\n") && !w.o.single() { // each item has one line
		text = output.CompactValue(i.Value)
	}
	return cmdrun.WriteResult(w.Env, text, takeJSON{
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

// logOutcome logs the outcome of an attempt, and returns the error that determines its exit code. The command's failure
// takes precedence over any error from the backend except a newly detected loss, because an item that cannot be returned is
// redelivered as if its worker had crashed.
func (w *queueWorker) logOutcome(e recipes.WorkEvent) error {
	outcome := fmt.Sprintf("will be retried in %v", e.Delay.Round(time.Millisecond))
	switch lost := errors.Is(e.Err, recipes.ErrLost); {
	case lost && runner.IsLost(e.Result):
		return e.Result
	case lost:
		return cmdutil.WithCode(cmdutil.ExitLost, e.Err)
	case e.Err != nil && e.Result == nil:
		return e.Err
	case e.Err != nil:
		w.Env.Logf("%v", e.Err)
		return e.Result
	case e.Kind == recipes.WorkDone:
		w.Verbosef("%s is done", w.what(e.ID))
		return nil
	case e.Kind == recipes.WorkReplaced:
		outcome = "was replaced by a newer value"
	case e.Kind == recipes.WorkDead:
		outcome = "is now a dead letter"
	case e.Kind == recipes.WorkPostponed && e.Delay == 0:
		outcome = "was returned to the queue"
	case e.Kind == recipes.WorkPostponed:
		outcome += " without using an attempt"
	}
	why := fmt.Sprintf("attempt %d", e.Attempt)
	switch {
	case cmdutil.IsSilent(e.Result): // Main does not log this error
		why += fmt.Sprintf(" ended with %v", e.Result)
	case cmdutil.IsBrokenPipe(e.Result):
		why += " does not count, because the worker's output is closed"
	case interrupt.Is(e.Result):
		why += fmt.Sprintf(" was %v", e.Result)
	}
	w.Env.Logf("%s %s: %s", w.what(e.ID), outcome, why)
	return e.Result
}
