package queues

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/internal/text/errorclass"
	"github.com/lockctl/lockctl/recipes"
)

// An itemChange holds the action and the flags of "queue rm" or "queue requeue".
type itemChange struct {
	action recipes.Action
	past   string // the action in the past tense

	all                      bool
	state, lastError, reason string
}

func newQueueRmCommand(env *cmdutil.Env) *cobra.Command {
	change := &itemChange{action: recipes.ActRemove, past: "removed"}
	cmd := change.command(env, "rm", "Remove dead letters, or unclaimed items in another state", "does not exist or is claimed by a worker")
	cmd.Example = `  lockctl queue rm emails 4f2b
  lockctl queue rm emails 7c1e --state delayed
  lockctl queue rm emails --all --state dead`
	// A producer can replace a dead letter after an operator has listed it.
	cmd.Flags().StringVar(&change.state, "state", string(recipes.ItemDead), "remove only items in this `STATE`: ready, delayed or dead; required with --all")
	return cmd
}

func newQueueRequeueCommand(env *cmdutil.Env) *cobra.Command {
	change := &itemChange{action: recipes.ActRequeue, past: "requeued"}
	cmd := change.command(env, "requeue", "Requeue dead letters and reset their attempt counts", "is not a dead letter")
	cmd.Example = `  lockctl queue requeue emails 4f2b
  lockctl queue requeue emails --all --error "exit code 7"`
	return cmd
}

// command returns the command that applies the change. refusal describes the items that the action rejects.
func (ch *itemChange) command(env *cmdutil.Env, use, short, refusal string) *cobra.Command {
	usage := use + " NAME (ID... | --all)"
	cmd := &cobra.Command{
		Use:   usage,
		Short: short,
		Long: short + `. Use "lockctl queue ls" to find item IDs. Each item is checked against the flags
atomically with its change.

The IDs are processed in order. At the first item that ` + refusal + `, or that does not match the
flags, the command stops and exits with code 75. Earlier changes are not undone.

With --all, the command lists the matching items first, and skips those that have changed since then.`,
		Args: func(cmd *cobra.Command, args []string) error { return ch.check(cmd, usage, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			if ch.all {
				return withQueue(cmd.Context(), env, args[0], backend.Connect, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, q *queue) error {
					return ch.applyToAll(ctx, env, c, q, args[0])
				})
			}
			return cmdrun.WithConn(env, backend.NoTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
				return ch.applyToIDs(ctx, env, c, args[0], args[1:])
			})(cmd, args)
		},
	}
	cmd.Flags().BoolVar(&ch.all, "all", false, "select all matching items instead of the given IDs")
	cmd.Flags().StringVar(&ch.lastError, "error", "", "select only items whose last error is exactly this `TEXT`, or belongs to this group of errors in the console")
	cmdline.AddReasonFlag(cmd.Flags(), &ch.reason)
	return cmd
}

// check validates the arguments and flags. An unset shell variable must not widen the selection.
func (ch *itemChange) check(cmd *cobra.Command, usage string, args []string) error {
	switch {
	case cmd.Flags().Changed("state") && !slices.Contains([]string{"ready", "delayed", "dead"}, ch.state):
		return cmdutil.UsageErrorf("--state must be ready, delayed or dead, not %q", ch.state)
	case cmd.Flags().Changed("error") && ch.lastError == "":
		return cmdutil.UsageErrorf("--error must not be empty")
	case !ch.all:
		return cmdline.UsageArgs("queue "+usage, 2, 1<<20)(cmd, args)
	case len(args) > 1:
		return cmdutil.UsageErrorf("specify either item IDs or --all")
	case ch.action == recipes.ActRemove && !cmd.Flags().Changed("state"):
		return cmdutil.UsageErrorf(`--all requires --state; to delete the whole queue, use "lockctl rm"`)
	}
	return cmdline.UsageArgs("queue "+usage, 1, 1)(cmd, args)
}

func (ch *itemChange) matches(item recipes.ItemInfo) bool {
	return (ch.state == "" || item.State(time.Now()) == recipes.ItemState(ch.state)) && errorclass.Matches(item.LastError, ch.lastError)
}

func (ch *itemChange) applyToIDs(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string, ids []string) error {
	var state recipes.ItemState // of the last item that was checked, if that differs from --state
	matches := func(item recipes.ItemInfo) bool {
		state = item.State(time.Now())
		if ch.state == "" || state == recipes.ItemState(ch.state) {
			state = ""
		}
		return ch.matches(item)
	}
	done, err := cmdrun.NewOperator(env, c).ItemsFunc(ctx, name, ch.action, ids, matches, ch.reason)
	if err != nil && (state == recipes.ItemReady || state == recipes.ItemDelayed) {
		err = fmt.Errorf("%w; to remove a %s item, pass --state %[2]s", err, state)
	}
	if why := errdetail.Of(err, recipes.ErrConflict); why != nil && ch.action == recipes.ActRequeue { // the library's term is "revive"
		return cmdutil.Errorf(cmdutil.ExitNotAcquired, "requeue item %s in queue %q: %w", ids[done], name, why)
	}
	return explain.ConflictAsNotAcquired(err)
}

func (ch *itemChange) applyToAll(ctx context.Context, env *cmdutil.Env, c *backend.Conn, q *queue, name string) error {
	if ch.action == recipes.ActRequeue {
		ch.state = string(recipes.ItemDead)
	}
	var ids []string
	putAt := map[string]time.Time{} // distinguishes a listed item from its replacement
	for item, err := range q.Scan(ctx, recipes.ItemState(ch.state)) {
		if err != nil {
			return err
		}
		if _, listed := putAt[item.ID]; !listed && ch.matches(item.ItemInfo) {
			ids, putAt[item.ID] = append(ids, item.ID), item.At
		}
	}
	unchanged := func(item recipes.ItemInfo) bool { return ch.matches(item) && item.At.Equal(putAt[item.ID]) }
	done, skipped, err := cmdrun.NewOperator(env, c).SweepFunc(ctx, name, ch.action, ids, unchanged, ch.reason)
	switch {
	case err != nil:
		return fmt.Errorf("%w; %s at least %d of %s", err, ch.past, done, human.Count(len(ids), "item"))
	case len(ids) == 0:
		env.Logf("queue %q has no matching items", name)
	case skipped > 0:
		env.Logf("%s %s, and skipped %d that changed in the meantime", ch.past, human.Count(done, "item"), skipped)
	default:
		env.Logf("%s %s", ch.past, human.Count(done, "item"))
	}
	return nil
}
