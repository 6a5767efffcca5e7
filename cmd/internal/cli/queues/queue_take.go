package queues

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

const queueTakeHelp = `Wait for an item, claim it, and run a command with the item on standard input. A string is passed
without quotes, and any other value is passed as the stored JSON. With --follow, keep processing items
until interrupted. With --drain, keep processing items until none is pending, which includes waiting
for retries and for other workers. With --ack instead of a command, print the item and then remove it.

If the command exits with code 0, the item is acknowledged and removed. Otherwise, the item is retried
after --retry-after, or becomes a dead letter after --max-attempts attempts. The end of the command's
standard error is saved with a failed item; see "lockctl queue show". If the worker dies, the item is
redelivered.

With --concurrency, several commands run at a time. They share standard output and error, and have no
controlling terminal.

On a shutdown signal, each running command gets --finish to complete. lockctl then forwards the
signal, and the item is redelivered regardless of the exit code.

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
  141  standard output was closed; the attempt does not count

With --follow, lockctl exits with code 0 when interrupted, and otherwise only with 64, 69 (at startup),
75, 77, 126, 127 or 141.

With --drain, lockctl exits with code 0 only if the queue is empty. It does not pass on the command's
exit code, exits with 128+n if signal n interrupts it, and also uses these codes:
   65  no item is pending, but the queue has dead letters
   78  items are pending, but the queue is paused until "lockctl queue resume"`

func newQueueTakeCommand(env *cmdutil.Env) *cobra.Command {
	o := takeOptions{}
	cmd := &cobra.Command{
		Use:         "take NAME [flags] -- CMD [ARGS...]",
		Annotations: map[string]string{help.AltUsage: "NAME --ack [flags]"},
		Short:       "Claim an item and process it with a command",
		Long:        queueTakeHelp,
		Example: `  lockctl queue take emails -- ./send.sh
  lockctl queue take emails --follow --finish 1m --retry-after 5m -- ./send.sh
  lockctl queue take emails --follow --concurrency 8 --max-retry-after 1h --no-retry-on 65 -- ./send.sh
  lockctl queue take emails --drain -- ./send.sh && ./report.sh
  lockctl queue take emails --ack`,
		Args: cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			return runQueueTake(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.follow, "follow", "f", false, "keep processing items until interrupted")
	flags.BoolVar(&o.drain, "drain", false, "keep processing items until none is pending, including retries and items that other workers hold")
	flags.BoolVar(&o.ack, "ack", false, "print the item and remove it, instead of running a command")
	flags.IntVar(&o.concurrency, "concurrency", 1, "maximum `NUMBER` of items to process at a time, with --follow or --drain")
	o.retry.addFlags(flags)
	cmdline.AddWaitFlags(flags, &o.Timeout)
	cmdline.AddAttemptFlags(flags, &o.AttemptOptions, "attempt")
	cmdline.AddRunFlags(flags, &o.Options, "`DURATION` after which the item of a crashed worker is redelivered")
	help.MarkAdvanced(flags, "max-attempts", "retry-after", "max-retry-after", "no-retry-on", "retry-later-on")
	return cmd
}

// takeOptions are the flags and arguments of queue take.
type takeOptions struct {
	runner.Options
	runner.AttemptOptions
	follow      bool
	drain       bool
	ack         bool
	concurrency int
	retry       retryOptions
}

// maxConcurrency limits --concurrency, because each command needs three processes.
const maxConcurrency = 1000

// single reports whether the worker exits after one item.
func (o *takeOptions) single() bool { return !o.follow && !o.drain }

func (o *takeOptions) parse(args []string, dash int, isSet func(flag string) bool) error {
	if err := cmdline.ParseRunArgs(&o.Options, "queue take NAME", "queue", args, dash, isSet); err != nil {
		return err
	}
	switch {
	case len(o.Command) == 0 && !o.ack:
		return cmdutil.UsageErrorf("specify a command after \"--\" to process the item, or use --ack to print and remove it")
	case o.ack && (isSet("finish") || isSet("max-run")):
		return cmdutil.UsageErrorf("--finish and --max-run require a command and cannot be combined with --ack")
	case len(o.Command) > 0 && o.ack:
		return cmdutil.UsageErrorf("--ack cannot be combined with a command; the item is acknowledged when the command exits with code 0")
	case o.follow && o.drain:
		return cmdutil.UsageErrorf("--follow and --drain are mutually exclusive")
	case o.ack && len(o.retry.never)+len(o.retry.later) > 0:
		return cmdutil.UsageErrorf("--no-retry-on and --retry-later-on require a command and cannot be combined with --ack")
	case o.concurrency < 1 || o.concurrency > maxConcurrency:
		return cmdutil.UsageErrorf("--concurrency must be from 1 to %d, not %d", maxConcurrency, o.concurrency)
	case o.concurrency > 1 && o.single():
		return cmdutil.UsageErrorf("--concurrency requires --follow or --drain")
	}
	o.Concurrent = o.concurrency > 1
	return cmp.Or(o.retry.check(isSet), cmdline.CheckAttemptFlags(o.AttemptOptions, isSet))
}

// runQueueTake processes one item or, with --follow or --drain, keeps processing items.
func runQueueTake(ctx context.Context, env *cmdutil.Env, o takeOptions) (err error) {
	if err := cmdline.ApplyDefaultFinish(env, &o.AttemptOptions); err != nil {
		return err
	}
	r, err := runner.Start(ctx, env, o.Options, backend.Recipes)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	q, err := recipes.NewQueue[json.RawMessage](r.Conn.Recipes, o.Name, &recipes.QueueOptions{MaxAttempts: o.retry.maxAttempts})
	if err != nil {
		return err
	}
	w := &queueWorker{Runner: r, queue: q, o: o}
	defer w.tails.Stop()
	switch {
	case o.follow:
		r.Env.NotifyReady("")
		return w.follow(ctx)
	case o.drain:
		r.Env.NotifyReady("")
		return w.drain(ctx)
	}
	return w.run(ctx)
}
