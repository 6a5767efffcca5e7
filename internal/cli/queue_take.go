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

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const queueTakeHelp = `Wait for an item, claim it, and run a command with the item on standard input. A string is passed
without quotes, and any other value is passed as the stored JSON. With --follow, keep processing items
until interrupted. With --ack instead of a command, print the item and then remove it.

If the command exits with code 0, the item is acknowledged and removed. Otherwise, the item is retried
after --retry-after, or becomes a dead letter after --max-attempts attempts. The end of the command's
standard error is saved with a failed item; see "lockctl queue show". If the worker dies, the item is
redelivered.

Termination signals are forwarded to the running command. If the command then exits with code 0, the
item counts as complete. With --finish, lockctl first gives the command time to complete.
If the command is still running when that time is up, lockctl
forwards the signal, and the item is redelivered regardless of the exit code.

Environment variables set for the command:
  LOCKCTL_ITEM      the item, unless it exceeds 64 KiB or contains a NUL byte
  LOCKCTL_NAME      the queue name
  LOCKCTL_ID        the item ID
  LOCKCTL_ATTEMPT   the attempt number, starting at 1
  LOCKCTL_TOKEN     the fencing token
  LOCKCTL_OWNER     the identity of this worker
  LOCKCTL_DEADLINE  when the claim expires unless it is renewed

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input
   69  backend unavailable
   75  no item arrived within --timeout
   76  the claim was lost while the item was being processed
   77  access denied
  126  command cannot be run
  127  command not found

With --follow, lockctl exits with code 0 when interrupted, and otherwise only with 64, 69 (at startup),
75, 77, 126 or 127.`

func (a *app) queueTakeCommand() *cobra.Command {
	o := takeOptions{}
	cmd := &cobra.Command{
		Use:         "take NAME [flags] -- CMD [ARGS...]",
		Annotations: map[string]string{otherUsage: "NAME --ack [flags]"},
		Short:       "Claim an item and process it with a command",
		Long:        queueTakeHelp,
		Example: `  lockctl queue take emails -- ./send.sh
  lockctl queue take emails --follow --finish 1m --retry-after 5m -- ./send.sh
  lockctl queue take emails --ack`,
		Args: arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			return a.take(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.follow, "follow", "f", false, "keep processing items until interrupted")
	flags.BoolVar(&o.ack, "ack", false, "print the item and remove it, instead of running a command")
	flags.DurationVar(&o.retryAfter, "retry-after", 30*time.Second, "`DURATION`: delay before a failed item is retried")
	flags.IntVar(&o.maxAttempts, "max-attempts", 10, "`NUMBER` of attempts before an item becomes a dead letter; use the same value for all workers")
	waitFlags(flags, &o.timeout)
	o.attemptOptions.flags(flags, "attempt")
	o.sessionOptions.flags(flags, "`DURATION` after which the item of a crashed worker is redelivered")
	rare(flags, "max-attempts", "retry-after")
	return cmd
}

// takeOptions are the flags and arguments of queue take.
type takeOptions struct {
	sessionOptions
	attemptOptions
	follow      bool
	ack         bool
	retryAfter  time.Duration
	maxAttempts int
}

func (o *takeOptions) set(args []string, dash int, given func(flag string) bool) error {
	if err := o.sessionOptions.set("queue take NAME", "queue", args, dash, given); err != nil {
		return err
	}
	switch {
	case len(o.command) == 0 && !o.ack:
		return usageError("specify a command after \"--\" to process the item, or use --ack to print and remove it")
	case o.ack && (given("finish") || given("max-run")):
		return usageError("--finish and --max-run require a command and cannot be combined with --ack")
	case len(o.command) > 0 && o.ack:
		return usageError("--ack cannot be combined with a command; the item is acknowledged when the command exits with code 0")
	case o.retryAfter < 0:
		return usageError("--retry-after must not be negative")
	case o.maxAttempts < 1:
		return usageError("--max-attempts must be at least 1, not %d", o.maxAttempts)
	}
	return o.check(given)
}

// A worker takes items and works on them.
type worker struct {
	*session
	queue *queue
	o     takeOptions
	ends  []*errorEnd // of daemons that commands have left behind
}

// take works on one item, or with --follow on one after the other.
func (a *app) take(ctx context.Context, o takeOptions) (err error) {
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{allRecipes: true})
	if err != nil {
		return err
	}
	defer s.close(&err)
	q, err := recipes.NewQueue[json.RawMessage](s.client, o.name, &recipes.QueueOptions{MaxAttempts: o.maxAttempts})
	if err != nil {
		return err
	}
	w := &worker{session: s, queue: q, o: o}
	defer func() {
		for _, e := range w.ends {
			e.stop()
		}
	}()
	if o.follow {
		s.notifyReady("")
		return w.follow(ctx)
	}
	_, err = w.one(ctx)
	return err
}

// follow works on one item after the other until it is interrupted, which is not an
// error. Failures of the command and of the service don't end it.
func (w *worker) follow(ctx context.Context) error {
	for away := false; ctx.Err() == nil; {
		asked, err := w.one(ctx)
		unavailable := noAnswer(err)
		var i *interrupted
		var e *exit
		switch {
		case asked != nil, errors.As(err, &i):
			return nil
		case err == nil, errors.As(err, &e) && e.err == nil: // the command's exit code, which was told
		case unavailable && away:
		case unavailable, isLost(err):
			w.say("%v; continuing", err)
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
func (w *worker) one(ctx context.Context) (asked os.Signal, err error) {
	w.detail("waiting for an item from queue %q", w.name)
	var ignored []os.Signal
	if w.o.follow { // whoever sends them can't know whether there is a command just then
		ignored = commandSignals
	}
	waiting, stop := cancelOnSignal(ctx, w.signals, ignored...)
	i, err := inLine(waiting, w.session, fmt.Sprintf("claim an item from queue %q", w.name), w.queue.Take)
	stop()
	if err != nil {
		return nil, because(waiting, w.unlessPaused(ctx, err))
	}
	if signalled := interruption(waiting); signalled != nil { // it can come with the item
		return nil, w.release(i, signalled)
	}
	return w.work(i)
}

// work runs the command, or prints the item, and settles what becomes of it.
func (w *worker) work(i *item) (asked os.Signal, err error) {
	if len(w.command) == 0 {
		if err := w.print(i); err != nil {
			return nil, w.release(i, err)
		}
		return nil, w.done(i)
	}
	text := plainValue(i.Value)
	input, stop, err := feed(text)
	if err != nil {
		return nil, w.giveBack(i, err, "")
	}
	defer stop()
	w.detail("processing item %s, attempt %d", i.ID(), i.Attempt())
	l := lease{Lease: i, what: w.what(i), env: w.itemEnv(i, text), stdin: input}
	errorEnd := newErrorEnd(w.Stdout, w.Stderr)
	l.stdout, l.stderr = errorEnd.files()
	r := w.attempt(l, w.o.attemptOptions)
	written, over := errorEnd.text()
	if !over {
		w.ends = append(w.ends, errorEnd)
	}
	switch {
	case r.err == nil:
		err = w.done(i)
		if err == nil {
			w.sayCounted(w.what(i), r)
		}
		return r.asked, err
	case r.stopped != nil, neverRan(r.err): // it is not the item's fault
		return r.asked, w.release(i, r.err)
	}
	return r.asked, w.giveBack(i, r.err, written)
}

func (w *worker) what(i *item) string { return fmt.Sprintf("item %s of queue %q", i.ID(), w.name) }

// mostItemInEnv bounds an item in the environment. Linux takes 128 KiB.
const mostItemInEnv = 64 << 10

func (w *worker) itemEnv(i *item, text string) []string {
	env := []string{
		"LOCKCTL_NAME=" + w.name, "LOCKCTL_ID=" + i.ID(), "LOCKCTL_ATTEMPT=" + strconv.Itoa(i.Attempt()),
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
func (w *worker) print(i *item) error {
	if !w.json() {
		return w.writePlain(briefValue(i.Value))
	}
	return w.writeJSON(takenJSON{
		namedJSON: newNamed(w.backend, w.client, w.name),
		ID:        i.ID(), Attempt: i.Attempt(), Token: statejson.Token(i.Token()), Value: i.Value,
	})
}

// takenJSON is what queue take writes without a command.
type takenJSON struct {
	namedJSON
	ID      string          `json:"id"`
	Attempt int             `json:"attempt"`
	Token   string          `json:"token"`
	Value   json.RawMessage `json:"value"`
}

// done removes an item that is done.
func (w *worker) done(i *item) error {
	err := w.settle(i, i.Ack)
	switch {
	case errors.Is(err, recipes.ErrLost):
		return &exit{exitLost, err}
	case err == nil:
		w.detail("%s is done", w.what(i))
	}
	return err
}

// giveBack returns an item that was not done because of result, after the command had written that.
func (w *worker) giveBack(i *item, result error, written string) error {
	why := recipes.Failure{Error: result.Error(), Output: written}
	fate := fmt.Sprintf("will be retried in %v", w.o.retryAfter)
	if i.Attempt() >= w.o.maxAttempts {
		fate = "is now a dead letter"
	}
	return w.putBack(i, func(ctx context.Context) error { return i.Fail(ctx, w.o.retryAfter, why) }, fate, result)
}

// release gives back an item that is not at fault: the attempt does not count.
func (w *worker) release(i *item, result error) error {
	return w.putBack(i, i.Release, "was returned to the queue", result)
}

// putBack gives an item back because of result, which goes before what the service
// says to that: an item that can't be given back is as one whose worker has died.
func (w *worker) putBack(i *item, settle func(context.Context) error, fate string, result error) error {
	err := w.settle(i, settle)
	why := fmt.Sprintf("attempt %d", i.Attempt())
	var e *exit
	var signalled *interrupted
	switch {
	case errors.As(result, &e) && e.err == nil: // nobody else says it
		why += fmt.Sprintf(" ended with %v", result)
	case errors.As(result, &signalled):
		why += fmt.Sprintf(" was %v", result)
	}
	switch {
	case errors.Is(err, recipes.ErrLost):
		if !isLost(result) {
			return &exit{exitLost, err}
		}
	case err != nil:
		w.say("%v", err)
	default:
		w.say("%s %s: %s", w.what(i), fate, why)
	}
	return result
}

// settle has the service told what becomes of an item. It does so until there is an
// answer, a signal comes, or the item is lost: while this process lives nobody else
// gets an item that was not settled.
func (w *worker) settle(i *item, do func(context.Context) error) error {
	for told := false; ; told = true {
		ctx, cancel := context.WithTimeout(i.Context(), releaseTimeout)
		err := do(ctx)
		cancel()
		if !noAnswer(err) || len(w.signals) > 0 {
			return err
		}
		if !told && i.Context().Err() == nil {
			w.say("%v; retrying", err)
		}
		retry.Sleep(i.Context(), 100*time.Millisecond)
	}
}

// noAnswer reports whether all that is wrong is that the service did not answer. It
// can be the reason of a loss too.
func noAnswer(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrLost)
}
