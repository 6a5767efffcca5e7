package locks

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/recipes"
)

// NewBuildCommand returns "lockctl build".
func NewBuildCommand(env *cmdutil.Env) *cobra.Command {
	var reset bool
	var reason string
	cmd := &cobra.Command{
		Use:   "build NAME [flags]",
		Short: "Print or reset the highest build number of a lock",
		Long: `Print the highest number that has acquired a lock with the --build flag of hold or acquire. Lower
numbers are superseded. If the numbering has restarted, use --reset, so that the lock admits any
number next.

Without --reset, exits with code 75 if the lock has no build number.`,
		Example: `  lockctl build deploy/prod
  lockctl build deploy/prod --reset --reason "moved to a new pipeline"`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case reset:
				return resetBuild(cmd.Context(), env, args[0], reason)
			case cmd.Flags().Changed("reason"):
				return cmdutil.UsageErrorf("--reason requires --reset")
			}
			return printBuild(cmd.Context(), env, args[0])
		},
	}
	cmd.Flags().BoolVar(&reset, "reset", false, "delete the stored build number")
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	return cmd
}

func printBuild(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	ctx, c, err := backend.ConnectReader(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	latest, err := c.Recipes.LatestBuild(ctx, name)
	switch {
	case err != nil:
		return err
	case latest.Value == 0:
		return cmdutil.Errorf(cmdutil.ExitNotAcquired, "lock %q has no build number", name)
	}
	return cmdrun.WriteResult(env, strconv.FormatUint(latest.Value, 10), buildJSON{output.NewHeader(c, name), latest.Value, &latest.By, latest.At})
}

func resetBuild(ctx context.Context, env *cmdutil.Env, name, reason string) (err error) {
	ctx, c, err := backend.Connect(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	if latest, err := c.Recipes.LatestBuild(ctx, name); err == nil && latest.Value == 0 {
		env.Logf("lock %q has no build number", name)
	}
	if err := c.Recipes.ResetBuild(ctx, name, reason); err != nil {
		return err
	}
	return output.WriteIfJSON(env, buildJSON{Header: output.NewHeader(c, name)})
}

// buildJSON is the JSON output of "lockctl build".
type buildJSON struct {
	output.Header
	Build uint64         `json:"build,omitempty"` // the highest build number; omitted after --reset
	By    *recipes.Owner `json:"by,omitempty"`    // the first process that acquired the lock with that number
	At    time.Time      `json:"at,omitzero"`     // when that process acquired the lock
}
