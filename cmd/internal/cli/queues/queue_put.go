package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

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

const queuePutHelp = `Add an item to a queue and print its ID. VALUE is stored as with "lockctl set", and the worker receives
its exact bytes. Use "-" to read the value from standard input.

Use --id to make the command safe to retry. While the queue contains an item with that ID, even a claimed
item or a dead letter, nothing is added. If that item has a different value, lockctl exits with code 64,
unless --keep-existing or --replace is set. The queue forgets an ID when its item is acknowledged.

With --replace, the new item replaces the existing one, so the latest value is always processed. If a
worker has claimed the existing item, the new item is delivered after that attempt ends, and the old item
is not retried.

If the queue already has --max-items items, including dead letters, no new item is added and lockctl
exits with code 75.

With --lines, add one item per line of a JSON Lines file, or of a text file with --text. Blank lines are
ignored. The whole input is validated first, so an invalid line adds nothing. If lockctl stops partway,
it prints the flags with which to continue. With -o json, it prints the outcome of each line.`

func newQueuePutCommand(env *cmdutil.Env) *cobra.Command {
	var o putOptions
	cmd := &cobra.Command{
		Use:         "put NAME VALUE|-",
		Annotations: map[string]string{help.AltUsage: "NAME --lines FILE|- [flags]"},
		Short:       "Add items to a queue",
		Long:        queuePutHelp,
		Example: `  lockctl queue put emails '{"to": "ann@example.org"}'
  lockctl queue put reports --id 2026-03 --delay 1h --priority 5 - <request.txt
  lockctl queue put webhooks - <signed-body.json
  lockctl queue put sync --id user-5 --replace '{"plan": "gold"}'
  lockctl queue put invoices --lines invoices.jsonl --id-field number`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("lines") {
				return cmdline.UsageArgs("queue put NAME --lines FILE|-", 1, 1)(cmd, args)
			}
			return cmdline.UsageArgs("queue put NAME VALUE|-", 2, 2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.check(cmd.Flags()); err != nil {
				return err
			}
			if o.lines != "" {
				return putLines(cmd.Context(), env, args[0], o)
			}
			value, err := cmdline.ReadItem(env, args[1], o.text)
			if err != nil {
				return err
			}
			return putItem(cmd.Context(), env, args[0], &o.queue, value, &o.item)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.item.Priority, "priority", 0, "priority of the item; a higher `NUMBER` is delivered first")
	flags.DurationVar(&o.item.Delay, "delay", 0, "delay delivery by this `DURATION`")
	flags.StringVar(&o.item.ID, "id", "", "`ID` of the item (default: generated)")
	flags.BoolVar(&o.item.Replace, "replace", false, "replace an existing item that has the same ID")
	flags.BoolVar(&o.item.KeepExisting, "keep-existing", false, "discard the new value if an existing item has the same ID and a different value")
	flags.StringVar(&o.lines, "lines", "", "add one item per line of this `FILE`, or of standard input for \"-\"")
	flags.StringVar(&o.idField, "id-field", "", "with --lines, the top-level JSON `FIELD` that contains each item's ID")
	flags.StringVar(&o.idPrefix, "id-prefix", "", "with --lines, start each ID with this `TEXT`, followed by --id-field or the line number (default: random without --id-field)")
	flags.IntVar(&o.fromLine, "from-line", 1, "with --lines, the `NUMBER` of the first line to add")
	flags.IntVar(&o.queue.MaxItems, "max-items", 0, fmt.Sprintf("maximum `NUMBER` of items in the queue, including dead letters (default: %d, or %d on a SQL database or Redis)",
		recipes.DefaultMaxItems, recipes.DefaultMaxDatabaseItems))
	cmdline.AddTextFlag(flags, &o.text, "VALUE or each line")
	help.MarkAdvanced(flags, "max-items", "id-prefix", "from-line")
	return cmd
}

// putOptions are the flags of queue put.
type putOptions struct {
	item  recipes.PutOptions
	queue recipes.QueueOptions
	text  bool

	lines, idField, idPrefix string
	fromLine                 int
}

func (o *putOptions) check(flags *pflag.FlagSet) error {
	for _, name := range []string{"id", "lines", "id-field", "id-prefix", "from-line"} {
		switch flag := flags.Lookup(name); {
		case !flag.Changed:
		case flag.Value.String() == "":
			return cmdutil.UsageErrorf("--%s is empty", name)
		case name != "id" && o.lines == "":
			return cmdutil.UsageErrorf("--%s requires --lines", name)
		}
	}
	switch {
	case o.item.Delay < 0:
		return cmdutil.UsageErrorf("--delay must not be negative")
	case flags.Changed("max-items") && o.queue.MaxItems < 1:
		return cmdutil.UsageErrorf("--max-items must be at least 1, not %d", o.queue.MaxItems)
	case o.fromLine < 1:
		return cmdutil.UsageErrorf("--from-line must be at least 1, not %d", o.fromLine)
	case o.lines != "" && o.item.ID != "":
		return cmdutil.UsageErrorf("--id cannot be combined with --lines; use --id-field or --id-prefix")
	case o.text && o.idField != "":
		return cmdutil.UsageErrorf("--id-field requires JSON and cannot be combined with --text")
	case o.item.Replace && o.item.KeepExisting:
		return cmdutil.UsageErrorf("--keep-existing cannot be combined with --replace")
	case o.item.Replace && o.lines == "" && o.item.ID == "":
		return cmdutil.UsageErrorf("--replace requires --id")
	case o.item.Replace && o.lines != "" && o.idField+o.idPrefix == "":
		return cmdutil.UsageErrorf("--replace requires --id-field or --id-prefix")
	}
	return nil
}

// explainFull names the flag that raises the limit of a full queue. It returns other errors unchanged.
func explainFull(err error) error {
	if errors.Is(err, recipes.ErrFull) {
		return fmt.Errorf("%w with --max-items", err)
	}
	return err
}

const conflictAdvice = "use another ID, --replace or --keep-existing"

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
	if errors.Is(err, recipes.ErrConflict) {
		return cmdutil.UsageErrorf("queue %q already contains item %s%s with a different value, so nothing was added; "+conflictAdvice,
			name, termtext.Escape(result.ID), describeItemState(result.Found, time.Now()))
	}
	if err != nil {
		return explainFull(err)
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
