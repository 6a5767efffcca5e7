package groups

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// NewLatchCommand returns "lockctl latch".
func NewLatchCommand(env *cmdutil.Env) *cobra.Command {
	return cmdline.NewParentCommand("latch", "Wait for a number of events with a countdown latch",
		`A countdown latch stays closed until it has been counted down --count times, and then stays open. The
latch persists after the processes that use it exit. All processes must use the same --count.`,
		newLatchDownCommand(env), newLatchWaitCommand(env), newLatchRmCommand(env))
}

func newLatchDownCommand(env *cmdutil.Env) *cobra.Command {
	count, id := 0, ""
	cmd := &cobra.Command{
		Use:   "down NAME --count N",
		Short: "Count down a latch by one",
		Long: `Count down a latch by one, and print the remaining count.

Use --id to make the command safe to retry: it counts nothing if one of the latch's last 1,000 countdowns
had the same ID.`,
		Example: `  lockctl latch down migrated/shards --count 16 --id "shard-$SHARD"`,
		Args:    cmdline.NameArgs(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("id") && id == "" {
				return cmdutil.UsageErrorf("--id is empty")
			}
			return checkCount(count)
		},
		RunE: cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			latch, err := c.Recipes.Latch(args[0], count)
			if err != nil {
				return err
			}
			before, err := latch.Left(ctx)
			if err != nil {
				return err
			}
			left, err := latch.CountDownAs(ctx, cmp.Or(id, rand.Text()))
			if err != nil {
				return err
			}
			if before == 0 { // perhaps left over from an earlier use of the name
				env.Logf("latch %q was already open, so nothing was counted; to reuse the name, run \"lockctl latch rm\" first", args[0])
			}
			return cmdrun.WriteResult(env, strconv.Itoa(left), newLatchJSON(c, args[0], left))
		}),
	}
	cmd.Flags().IntVar(&count, "count", 0, "`NUMBER`: initial count of the latch (required)")
	cmd.Flags().StringVar(&id, "id", "", "`ID` of the event, which is counted only once")
	return cmd
}

func newLatchWaitCommand(env *cmdutil.Env) *cobra.Command {
	count := 0
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait NAME --count N",
		Short: "Wait until a latch is open",
		Long: `Wait until a latch has been counted down to zero.

Exits with code 75 if the latch is still closed after --timeout, with code 69 if its state is unknown
then, and with code 64 if it is removed or lost before it opens.`,
		Example: `  lockctl latch wait migrated/shards --count 16 && ./switch-over`,
		Args:    cmdline.NameArgs(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			return cmp.Or(checkCount(count), cmdline.CheckWaitFlags(o.timeout, cmd.Flags().Changed))
		},
		RunE: cmdrun.WithConn(env, backend.NoTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			latch, err := c.Recipes.Latch(args[0], count)
			if err != nil {
				return err
			}
			if err := waitFor(ctx, env, fmt.Sprintf("latch %q", args[0]), latch.Wait, o); err != nil {
				return withState(ctx, err, func(ctx context.Context) string { return countdownsText(ctx, latch) })
			}
			return output.WriteIfJSON(env, newLatchJSON(c, args[0], 0))
		}),
	}
	cmd.Flags().IntVar(&count, "count", 0, "`NUMBER`: initial count of the latch (required)")
	o.addFlags(cmd.Flags())
	return cmd
}

// countdownsText reports how many countdowns a closed latch still needs.
func countdownsText(ctx context.Context, latch *recipes.Latch) string {
	left, err := latch.Left(ctx)
	if err != nil || left == 0 {
		return ""
	}
	return human.Count(left, "countdown") + " remaining"
}

func newLatchRmCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rm NAME",
		Short: "Remove an open latch",
		Long: `Remove an open latch so that its name can be reused.

Exits with code 75 if the latch is not open.`,
		Example: `  lockctl latch rm migrated/shards`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			return explain.ConflictAsNotAcquired(cmdrun.NewOperatorFor(ctx, env, c, recipes.KindLatch, args[0]).RemoveLatch(ctx, args[0], ""))
		}),
	}
}

func newLatchJSON(c *backend.Conn, name string, left int) barrierStateJSON {
	state := "closed"
	if left == 0 {
		state = "open"
	}
	return barrierStateJSON{Header: output.NewHeader(c, name), State: state, Left: &left}
}
