// Package queues defines the queue commands.
package queues

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

type (
	queue = recipes.Queue[json.RawMessage]
	item  = recipes.Item[json.RawMessage]
)

// NewQueueCommand returns "lockctl queue".
func NewQueueCommand(env *cmdutil.Env) *cobra.Command {
	return cmdline.NewParentCommand("queue", "Add, process and manage work queue items",
		`A work queue delivers each item to one worker at a time. The worker either acknowledges the item,
which removes it, or returns it to be retried. If the worker dies, the item is redelivered.

An item that fails too many times becomes a dead letter. Dead letters stay in the queue until you
remove or requeue them.

Queues require etcd, ZooKeeper, PostgreSQL, MySQL, SQLite or Redis. On Redis, a failover or restart can undo
acknowledged writes, so an item can vanish or be delivered again. The same applies to a failover of a SQL
database with asynchronous replication.`,
		newQueuePutCommand(env), newQueueTakeCommand(env), newQueueLsCommand(env), newQueueShowCommand(env), newQueuePauseCommand(env), newQueueResumeCommand(env),
		newQueueRmCommand(env), newQueueRequeueCommand(env))
}

// withQueue connects to the backend and calls do with the named queue.
func withQueue(
	ctx context.Context, env *cmdutil.Env, name string, connect backend.Connector, policy backend.TimeoutPolicy,
	do func(context.Context, *backend.Conn, *queue) error,
) (err error) {
	ctx, c, err := connect(ctx, env, policy)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	q, err := recipes.NewQueue[json.RawMessage](c.Recipes, name, nil)
	if err != nil {
		return err
	}
	return do(ctx, c, q)
}

func newQueueLsCommand(env *cmdutil.Env) *cobra.Command {
	var state string
	cmd := &cobra.Command{
		Use:   "ls NAME",
		Short: "List the items in a queue",
		Long: `List the items in a queue in delivery order, followed by the dead letters. Each item is in one of
these states:

  ready    waiting for a worker
  delayed  not deliverable until the time shown
  taken    claimed by the worker shown
  dead     a dead letter, for the reason shown

On SQL databases and Redis, a queue with more than 1,000 items is read in pages and listed by state.
Items whose delay has ended since the last delivery then follow the other ready items. Items that
change during the listing may be missed or repeated.`,
		Example: `  lockctl queue ls emails
  lockctl queue ls emails --state dead -o json | jq -r .id`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cmd.Flags().Changed("state") && !slices.Contains([]string{"ready", "delayed", "taken", "dead"}, state) {
				return cmdutil.UsageErrorf("--state must be ready, delayed, taken or dead, not %q", state)
			}
			return withQueue(cmd.Context(), env, args[0], backend.ConnectReader, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, q *queue) error {
				pause, err := q.Paused(ctx)
				if err != nil {
					return err
				}
				if pause != nil && !env.JSON() {
					env.Logf("queue %q is %s", args[0], termtext.Escape(pause.String()))
				}
				return output.WriteItems(env, output.NewHeader(c, args[0]), q.Scan(ctx, recipes.ItemState(state)), state)
			})
		},
	}
	cmd.Flags().StringVar(&state, "state", "", "list only the items in this `STATE`: ready, delayed, taken or dead")
	return cmd
}

func newQueueShowCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show NAME ID",
		Short: "Show an item and its failed attempts",
		Long: `Show the value of an item or dead letter, and its last 10 failed attempts. Each attempt includes the
command's exit code and the last 2 KiB of its standard error.

Exits with code 75 if the item does not exist.`,
		Example: `  lockctl queue show emails 4f2b`,
		Args:    cmdline.UsageArgs("queue show NAME ID", 2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withQueue(cmd.Context(), env, args[0], backend.ConnectReader, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, q *queue) error {
				item, err := q.Item(ctx, args[1])
				switch {
				case errors.Is(err, recipes.ErrConflict):
					return cmdutil.Errorf(cmdutil.ExitNotAcquired, "queue %q has no item %s", args[0], args[1])
				case err != nil:
					return err
				case env.JSON():
					return output.WriteItemJSON(env, output.NewHeader(c, args[0]), item, time.Now())
				}
				return output.WriteItem(env.Stdout, item, time.Now())
			})
		},
	}
}
