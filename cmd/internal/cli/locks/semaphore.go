package locks

import (
	"context"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// NewSemaphoreCommand returns "lockctl semaphore".
func NewSemaphoreCommand(env *cmdutil.Env) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:     "semaphore NAME [NUMBER]",
		Aliases: []string{"permits"}, // the command's former name
		Short:   "Print or change the limit of a semaphore",
		Long: `Print the limit of a semaphore (its total number of permits), or set it to NUMBER. To acquire
permits, use "lockctl hold" with --at-most or --permits.

Raising the limit admits waiters. Lowering it does not affect current holders, but no waiter is
admitted until enough permits have been released.

Exits with code 75 if no limit has been set.`,
		Example: `  lockctl semaphore gpus
  lockctl semaphore gpus 8`,
		Args: cmdline.UsageArgs("semaphore NAME [NUMBER]", 1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			limit := 0
			if len(args) == 2 {
				var err error
				if limit, err = parse.IntBetween(args[1], 1, math.MaxInt32); err != nil {
					return cmdutil.UsageErrorf("invalid limit %q: %w", args[1], err)
				}
			}
			return runSemaphore(cmd.Context(), env, args[0], limit, reason)
		},
	}
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	return cmd
}

// runSemaphore sets the semaphore's limit, unless limit is 0, and then prints it.
func runSemaphore(ctx context.Context, env *cmdutil.Env, name string, limit int, reason string) (err error) {
	connect := backend.Connect
	if limit == 0 {
		connect = backend.ConnectReader
	}
	ctx, c, err := connect(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	if limit > 0 {
		err = cmdrun.NewOperator(env, c).SetPermits(ctx, name, limit, reason)
	} else {
		limit, err = readSemaphoreLimit(ctx, c.Recipes, name)
	}
	if err != nil {
		return explain.ConflictAsNotAcquired(err)
	}
	return cmdrun.WriteResult(env, strconv.Itoa(limit), semaphoreJSON{output.NewHeader(c, name), limit})
}

func readSemaphoreLimit(ctx context.Context, client *recipes.Client, name string) (int, error) {
	s, err := client.Semaphore(name, 0, nil)
	if err != nil {
		return 0, err
	}
	return s.Limit(ctx)
}

// semaphoreJSON is the JSON output of "lockctl semaphore".
type semaphoreJSON struct {
	output.Header
	Limit int `json:"limit"` // the total number of permits
}
