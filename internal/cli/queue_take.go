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

func (a *app) queueTakeCommand() *cobra.Command {
	o := takeOptions{}
	cmd := &cobra.Command{
		Use:   "take NAME -- CMD [ARGS...]",
		Short: "Work on an item of a queue",
		Long: `Wait for an item of a queue, and run a command with it on standard input. If the command's exit code
is 0 the item is done and removed; after any other it is handed out again when --retry-after
has passed, or becomes a dead letter if that was the last attempt. If this worker dies it is
handed out again too. With --follow go on with the next item, until interrupted.

A signal that asks lockctl to end is handed to the command, if one runs. A command that then ends
with 0 is done with its item, unless --finish is given: use that for programs that end with 0
whenever they are told to.

A string is given as it is, anything else as the JSON that was put. The command also finds it as LOCKCTL_ITEM in its
environment, if it has at most 64 KiB and no zero byte, and LOCKCTL_NAME (the queue), LOCKCTL_ID,
LOCKCTL_ATTEMPT (1 at first), LOCKCTL_TOKEN (the fencing token), LOCKCTL_OWNER and LOCKCTL_DEADLINE.

What a command that fails has written to standard error last is kept with its item, see queue show.

With --ack and no command, print the item and remove it once it is written.

Exit code: the command's own, 128+n if signal n ended it, or
   64 bad input                     76 item lost while it was worked on
   69 service unavailable           77 access denied
   75 no item came within --timeout
  126 command can't be run         127 command not found
With --follow: 0 when interrupted, otherwise 64, 69 (at first), 75, 77, 126 or 127.`,
		Example: `  lockctl queue take mails -- ./send.sh
  lockctl queue take mails --follow --finish 1m --retry-after 5m -- ./send.sh
  lockctl queue take mails --ack`,
		Args: arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			return a.take(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.follow, "follow", "f", false, "go on with the next item, until interrupted")
	flags.BoolVar(&o.ack, "ack", false, "without a command: print the item, then remove it")
	flags.DurationVar(&o.retryAfter, "retry-after", 30*time.Second, "hand an item out again `DURATION` after the command has failed")
	flags.IntVar(&o.maxAttempts, "max-attempts", 10, "an item that was handed out `NUMBER` times becomes a dead letter; the same for all workers")
	waitFlags(flags, &o.timeout)
	o.attemptOptions.flags(flags, "item")
	o.sessionOptions.flags(flags, "an item is handed out again `DURATION` after its worker died")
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
		return usageError("put a command behind \"--\" that works on the item, or use --ack to print and remove it")
	case o.ack && (given("finish") || given("max-run")):
		return usageError("--finish and --max-run are for a command: --ack has none")
	case len(o.command) > 0 && o.ack:
		return usageError("--ack is without a command: an exit code of 0 says that the item is done")
	case o.retryAfter < 0:
		return usageError("--retry-after %v is negative", o.retryAfter)
	case o.maxAttempts < 1:
		return usageError("--max-attempts %d is less than 1", o.maxAttempts)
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
			w.say("%v; going on", err)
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
	w.detail("waiting for an item of queue %q", w.name)
	var ignored []os.Signal
	if w.o.follow { // whoever sends them can't know whether there is a command just then
		ignored = commandSignals
	}
	waiting, stop := cancelOnSignal(ctx, w.signals, ignored...)
	i, err := inLine(waiting, w.session, fmt.Sprintf("queue %q has no item to hand out", w.name), w.queue.Take)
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
	w.detail("working on item %s, attempt %d", i.ID(), i.Attempt())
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
		return nil, nil, fmt.Errorf("make a pipe for the item: %w", err)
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
	fate := fmt.Sprintf("is handed out again in %v", w.o.retryAfter)
	if i.Attempt() >= w.o.maxAttempts {
		fate = "is a dead letter now"
	}
	return w.putBack(i, func(ctx context.Context) error { return i.Fail(ctx, w.o.retryAfter, why) }, fate, result)
}

// release gives back an item that is not at fault: the attempt does not count.
func (w *worker) release(i *item, result error) error {
	return w.putBack(i, i.Release, "is handed out again", result)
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
			w.say("%v; trying again", err)
		}
		retry.Sleep(i.Context(), 100*time.Millisecond)
	}
}

// noAnswer reports whether all that is wrong is that the service did not answer. It
// can be the reason of a loss too.
func noAnswer(err error) bool {
	return errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, recipes.ErrLost)
}
