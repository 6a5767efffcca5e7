package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

func newQueuePutCommand(env *cmdutil.Env) *cobra.Command {
	var o recipes.PutOptions
	var text bool
	var queueOpts recipes.QueueOptions
	cmd := &cobra.Command{
		Use:   "put NAME VALUE|-",
		Short: "Add an item to a queue",
		Long: `Add an item to a queue and print its ID. As with "lockctl set", VALUE is stored as JSON if it is valid
JSON, and as a string otherwise. Use "-" to read the value from standard input. With --text, the worker
receives the exact bytes, including any whitespace around JSON.

Use --id to make the command idempotent. If the queue already contains an item with that ID, even a
claimed item or a dead letter, nothing is added and a notice is printed to standard error.

With --replace, the new item replaces the existing one, so the latest value is always processed. If a
worker has claimed the existing item, the new item is delivered after that attempt ends, and the old item
is not retried.

If the queue already has --max-items items, including dead letters, no new item is added and lockctl
exits with code 75.`,
		Example: `  lockctl queue put emails '{"to": "ann@example.org"}'
  lockctl queue put reports --id 2026-03 --delay 1h --priority 5 - <request.txt
  lockctl queue put webhooks --text - <signed-body.json
  lockctl queue put sync --id user-5 --replace '{"plan": "gold"}'`,
		Args: cmdline.UsageArgs("queue put NAME VALUE|-", 2, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch {
			case o.Delay < 0:
				return cmdutil.UsageErrorf("--delay must not be negative")
			case queueOpts.MaxItems < 1:
				return cmdutil.UsageErrorf("--max-items must be at least 1, not %d", queueOpts.MaxItems)
			case cmd.Flags().Changed("id") && o.ID == "":
				return cmdutil.UsageErrorf("--id is empty")
			case o.Replace && o.ID == "":
				return cmdutil.UsageErrorf("--replace requires --id")
			}
			value, err := cmdline.ReadItem(env, args[1], text)
			if err != nil {
				return err
			}
			return putItem(cmd.Context(), env, args[0], &queueOpts, value, &o)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Priority, "priority", 0, "priority of the item; a higher `NUMBER` is delivered first")
	flags.DurationVar(&o.Delay, "delay", 0, "delay delivery by this `DURATION`")
	flags.StringVar(&o.ID, "id", "", "`ID` of the item (default: generated)")
	flags.BoolVar(&o.Replace, "replace", false, "replace an existing item that has the same --id")
	flags.IntVar(&queueOpts.MaxItems, "max-items", recipes.DefaultMaxItems, "maximum `NUMBER` of items in the queue, including dead letters")
	cmdline.AddTextFlag(flags, &text, "VALUE")
	help.MarkAdvanced(flags, "max-items")
	return cmd
}

// putItem connects to the backend, adds an item and reports the result.
func putItem(ctx context.Context, env *cmdutil.Env, name string, queueOpts *recipes.QueueOptions, value json.RawMessage, opts *recipes.PutOptions) (err error) {
	ctx, c, err := backend.Connect(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	q, err := recipes.NewQueue[json.RawMessage](c.Recipes, name, queueOpts)
	if err != nil {
		return err
	}
	result, err := q.Add(ctx, value, opts)
	if errors.Is(err, recipes.ErrFull) {
		return fmt.Errorf("%w with --max-items", err)
	}
	if err != nil {
		return err
	}
	return writePut(env, output.NewHeader(c, name), result, time.Now())
}

// writePut reports the result of adding an item.
func writePut(env *cmdutil.Env, header output.Header, result recipes.PutResult, now time.Time) error {
	if !result.Added {
		env.Logf("queue %q already contains item %s%s, so nothing was added; use --replace to replace it",
			header.Name, termtext.Escape(result.ID), describeItemState(result.Found, now))
	}
	out := putJSON{Header: header, ID: result.ID, Added: result.Added}
	if result.Found != nil {
		found := statejson.NewItem(result.Found, now)
		out.Found = &found
	}
	return cmdrun.WriteResult(env, result.ID, out)
}

// describeItemState returns a parenthetical remark about an existing item's state, or "" if item is nil.
func describeItemState(item *recipes.ItemInfo, now time.Time) string {
	if item == nil {
		return ""
	}
	switch item.State(now) {
	case recipes.ItemDead:
		return " (a dead letter)"
	case recipes.ItemTaken:
		return " (claimed by " + termtext.Escape(item.Worker.String()) + ")"
	}
	return " (waiting for a worker)"
}

// putJSON is the JSON output of "lockctl queue put".
type putJSON struct {
	output.Header
	ID    string          `json:"id"`              // the item's ID
	Added bool            `json:"added"`           // true if the item was added
	Found *statejson.Item `json:"found,omitempty"` // the existing item with the same ID, if there was one
}
