package cli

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

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/interrupt"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/cli/runner"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// A queueWorker takes items and works on them.
type queueWorker struct {
	*runner.Runner
	queue *queue
	o     takeOptions
	tails []*runner.StderrTail // of daemons that commands have left behind
}

// follow works on one item after the other until it is interrupted, which is not an
// error. Failures of the command and of the service don't end it.
func (w *queueWorker) follow(ctx context.Context) error {
	for away := false; ctx.Err() == nil; {
		asked, err := w.one(ctx)
		unavailable := noAnswer(err)
		switch {
		case asked != nil, interrupt.Is(err):
			return nil
		case err == nil, cmdutil.IsSilent(err): // the command's exit code, which was told
		case unavailable && away:
		case unavailable, runner.IsLost(err):
			w.Env.Logf("%v; continuing", err)
		default:
			return err
		}
		if away = unavailable; away {
			retry.Sleep(ctx, time.Second)
		}
	}
	return nil
}

// one waits for an item and works on it. It returns the signal that asked lockctl to end
// meanwhile, if one came.
func (w *queueWorker) one(ctx context.Context) (asked os.Signal, err error) {
	w.Verbosef("waiting for an item from queue %q", w.Name)
	var ignored []os.Signal
	if w.o.follow { // whoever sends them can't know whether there is a command just then
		ignored = runner.CommandSignals
	}
	waiting, stop := interrupt.OnSignal(ctx, w.Signals, ignored...)
	i, err := runner.Acquire(waiting, w.Runner, fmt.Sprintf("claim an item from queue %q", w.Name), w.queue.Take)
	stop()
	if err != nil {
		return nil, interrupt.Cause(waiting, w.unlessPaused(ctx, err))
	}
	if signaled := interrupt.Err(waiting); signaled != nil { // it can come with the item
		return nil, w.release(i, signaled)
	}
	return w.work(i)
}

// unlessPaused is why a worker got no item within its time, and that the queue is paused if it is.
func (w queueWorker) unlessPaused(ctx context.Context, err error) error {
	if e := (*cmdutil.ExitError)(nil); !errors.As(err, &e) || e.Code != cmdutil.ExitNotAcquired {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, runner.ReleaseTimeout)
	defer cancel()
	pause, unread := w.queue.Paused(ctx)
	if unread != nil || pause == nil {
		return err
	}
	return cmdutil.Errorf(cmdutil.ExitNotAcquired, "%w; the queue is %s", err, termtext.Escape(pause.String()))
}

// work runs the command, or prints the item, and settles what becomes of it.
func (w *queueWorker) work(i *item) (asked os.Signal, err error) {
	if len(w.Command) == 0 {
		if err := w.print(i); err != nil {
			return nil, w.release(i, err)
		}
		return nil, w.done(i)
	}
	text := output.PlainValue(i.Value)
	input, stop, err := feed(text)
	if err != nil {
		return nil, w.giveBack(i, err, "")
	}
	defer stop()
	w.Verbosef("processing item %s, attempt %d", i.ID(), i.Attempt())
	l := runner.Lease{Lease: i, What: w.what(i), Env: w.itemEnv(i, text), Stdin: input}
	tail := runner.NewStderrTail(w.Env.Stdout, w.Env.Stderr)
	l.Stdout, l.Stderr = tail.Files()
	r := w.Attempt(l, w.o.AttemptOptions)
	written, over := tail.Text()
	if !over {
		w.tails = append(w.tails, tail)
	}
	switch {
	case r.Err == nil:
		err = w.done(i)
		if err == nil {
			w.WarnIfInterrupted(w.what(i), r)
		}
		return r.Shutdown, err
	case r.Forwarded != nil, runner.FailedToStart(r.Err): // it is not the item's fault
		return r.Shutdown, w.release(i, r.Err)
	}
	return r.Shutdown, w.giveBack(i, r.Err, written)
}

func (w *queueWorker) what(i *item) string { return fmt.Sprintf("item %s of queue %q", i.ID(), w.Name) }

// mostItemInEnv bounds an item in the environment. Linux takes 128 KiB.
const mostItemInEnv = 64 << 10

func (w *queueWorker) itemEnv(i *item, text string) []string {
	env := []string{
		"LOCKCTL_NAME=" + w.Name, "LOCKCTL_ID=" + i.ID(), "LOCKCTL_ATTEMPT=" + strconv.Itoa(i.Attempt()),
		"LOCKCTL_TOKEN=" + statejson.Token(i.Token()),
	}
	if len(text) <= mostItemInEnv && !strings.Contains(text, "\x00") {
		env = append(env, "LOCKCTL_ITEM="+text)
	}
	return env
}

// feed returns a file that the text can be read from, once, and what to call when
// nobody is to read it any more.
func feed(text string) (input *os.File, stop func(), err error) {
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
		_ = pipe.Close() // ends the writing
		writing.Wait()
	}, nil
}

// print writes an item.
func (w *queueWorker) print(i *item) error {
	if !w.Env.JSON() {
		return output.WriteLine(w.Env, output.CompactValue(i.Value))
	}
	return output.WriteJSON(w.Env, takeJSON{
		Header: output.NewHeader(w.Conn, w.Name),
		ID:     i.ID(), Attempt: i.Attempt(), Token: statejson.Token(i.Token()), Value: i.Value,
	})
}

// takeJSON is what queue take writes without a command.
type takeJSON struct {
	output.Header
	ID      string          `json:"id"`
	Attempt int             `json:"attempt"`
	Token   string          `json:"token"`
	Value   json.RawMessage `json:"value"`
}

// done removes an item that is done.
func (w *queueWorker) done(i *item) error {
	err := w.settle(i, i.Ack)
	switch {
	case errors.Is(err, recipes.ErrLost):
		return cmdutil.WithCode(cmdutil.ExitLost, err)
	case err == nil:
		w.Verbosef("%s is done", w.what(i))
	}
	return err
}

// giveBack returns an item that was not done because of result, after the command had written that.
func (w *queueWorker) giveBack(i *item, result error, written string) error {
	why := recipes.Failure{Error: result.Error(), Output: written}
	fate := fmt.Sprintf("will be retried in %v", w.o.retryAfter)
	if i.Attempt() >= w.o.maxAttempts {
		fate = "is now a dead letter"
	}
	return w.putBack(i, func(ctx context.Context) error { return i.Fail(ctx, w.o.retryAfter, why) }, fate, result)
}

// release gives back an item that is not at fault: the attempt does not count.
func (w *queueWorker) release(i *item, result error) error {
	return w.putBack(i, i.Release, "was returned to the queue", result)
}

// putBack gives an item back because of result, which goes before what the service
// says to that: an item that can't be given back is as one whose worker has died.
func (w *queueWorker) putBack(i *item, settle func(context.Context) error, fate string, result error) error {
	err := w.settle(i, settle)
	why := fmt.Sprintf("attempt %d", i.Attempt())
	switch {
	case cmdutil.IsSilent(result): // nobody else says it
		why += fmt.Sprintf(" ended with %v", result)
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
		w.Env.Logf("%s %s: %s", w.what(i), fate, why)
	}
	return result
}

// settle has the service told what becomes of an item. It does so until there is an
// answer, a signal comes, or the item is lost: while this process lives nobody else
// gets an item that was not settled.
func (w *queueWorker) settle(i *item, do func(context.Context) error) error {
	for told := false; ; told = true {
		ctx, cancel := context.WithTimeout(i.Context(), runner.ReleaseTimeout)
		err := do(ctx)
		cancel()
		if !noAnswer(err) || len(w.Signals) > 0 {
			return err
		}
		if !told && i.Context().Err() == nil {
			w.Env.Logf("%v; retrying", err)
		}
		retry.Sleep(i.Context(), 100*time.Millisecond)
	}
}

// noAnswer reports whether all that is wrong is that the service did not answer. It
// can be the reason of a loss too.
func noAnswer(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrLost)
}
