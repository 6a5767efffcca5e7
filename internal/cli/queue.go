package cli

import (
	"context"
	"encoding/json"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/recipes"
)

type (
	queue      = recipes.Queue[json.RawMessage]
	queuedItem = recipes.QueuedItem[json.RawMessage]
	item       = recipes.Item[json.RawMessage]
)

func (a *app) queueCommand() *cobra.Command {
	return parentCommand("queue", "Add, process and manage work queue items",
		`A work queue delivers each item to one worker at a time. The worker either acknowledges the item,
which removes it, or returns it to be retried. If the worker dies, the item is redelivered.

An item that fails too many times becomes a dead letter. Dead letters stay in the queue until you
remove or requeue them.`,
		a.queuePutCommand(), a.queueTakeCommand(), a.queueLsCommand(), a.queueShowCommand(), a.queuePauseCommand(), a.queueResumeCommand(),
		a.itemsCommand("rm", "Remove unclaimed items or dead letters", "does not exist or is claimed by a worker", recipes.ActRemove),
		a.itemsCommand("requeue", "Requeue dead letters and reset their attempt counts", "is not a dead letter", recipes.ActRequeue))
}

// withQueue connects, and has do use the queue.
func (a *app) withQueue(ctx context.Context, name string, until bound, do func(context.Context, *connection, *queue) error) (err error) {
	ctx, c, err := a.connect(ctx, until)
	if err != nil {
		return err
	}
	defer c.close(&err)
	q, err := recipes.NewQueue[json.RawMessage](c.client, name, nil)
	if err != nil {
		return err
	}
	return do(ctx, c, q)
}

func (a *app) queueLsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ls NAME",
		Short: "List the items in a queue",
		Long: `List the items in a queue in delivery order, followed by the dead letters. Each item is in one of
these states:

  ready    waiting for a worker
  delayed  not deliverable until the time shown
  taken    claimed by the worker shown
  dead     a dead letter, for the reason shown`,
		Example: `  lockctl queue ls emails
  lockctl queue ls emails -o json | jq -r 'select(.state == "dead").id'`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			return a.withQueue(cmd.Context(), args[0], whileAnswering, func(ctx context.Context, c *connection, q *queue) error {
				items, err := everyItem(ctx, q)
				if err != nil {
					return err
				}
				pause, err := q.Paused(ctx)
				if err != nil {
					return err
				}
				if pause != nil && !a.json() {
					a.say("queue %q is %s", args[0], termtext.Escape(pause.String()))
				}
				return a.writeItems(newNamed(c.backend, c.client, args[0]), items, time.Now())
			})
		},
	}
}

func (a *app) writeItems(named namedJSON, items []queuedItem, now time.Time) error {
	if a.json() {
		for _, item := range items {
			if err := a.writeJSON(itemJSON{named, statejson.NewItem(&item.ItemInfo, now), item.Failures, item.Raw}); err != nil {
				return err
			}
		}
		return nil
	}
	if len(items) == 0 {
		if isTerminal(a.Stdout) {
			a.say("queue %q is empty", named.Name)
		}
		return nil
	}
	var state recipes.QueueState
	for i := range items {
		state.Items = append(state.Items, &items[i].ItemInfo)
	}
	table := itemsTable(state, now)
	table.Header, table.Right = append(table.Header, "VALUE"), append(table.Right, false)
	for i, item := range items {
		table.Rows[i] = append(table.Rows[i], cell(briefValue(item.Raw)))
	}
	return table.Write(a.Stdout)
}

// itemJSON is an item of a queue as ls shows it.
type itemJSON struct {
	namedJSON
	statejson.Item
	Failures []recipes.Failure `json:"failures,omitempty"`
	Value    json.RawMessage   `json:"value,omitempty"`
}

// itemsCommand does something with items that nobody works on.
func (a *app) itemsCommand(use, short, refusal string, do recipes.Action) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   use + " NAME ID...",
		Short: short,
		Long: short + `. Use "lockctl queue ls" to find item IDs.

The IDs are processed in order. At the first item that ` + refusal + `, the command stops and exits with
code 75. Earlier changes are not undone.`,
		Example: `  lockctl queue ls emails -o json | jq -r 'select(.state == "dead").id' | xargs -r lockctl queue ` + use + ` emails`,
		Args:    values("queue "+use+" NAME ID...", 2, 1<<20),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), untilSignal)
			if err != nil {
				return err
			}
			defer c.close(&err)
			_, err = a.operator(c).Items(ctx, args[0], do, args[1:], reason)
			return conflicting(err)
		},
	}
	reasonFlag(cmd.Flags(), &reason)
	return cmd
}
