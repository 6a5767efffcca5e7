package groups

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
)

// NewBarrierCommand returns "lockctl barrier".
func NewBarrierCommand(env *cmdutil.Env) *cobra.Command {
	return cmdline.NewParentCommand("barrier", "Block processes at a barrier, or start them together",
		`While a barrier is set, "barrier wait" blocks until "barrier lift" is run. The barrier stays set after
the process that set it exits.

"barrier enter" uses a double barrier, which lets a fixed number of processes start and finish together.
A double barrier is independent of an ordinary barrier with the same name.`,
		newBarrierSetCommand(env), newBarrierLiftCommand(env), newBarrierWaitCommand(env), newBarrierEnterCommand(env))
}

func newBarrierSetCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "set NAME",
		Short:   "Set a barrier",
		Long:    `Set a barrier. Setting a barrier that is already set has no effect.`,
		Example: `  lockctl barrier set maintenance`,
		Args:    cmdline.NameArgs(1, 1),
		RunE:    setBarrier(env, true),
	}
}

func newBarrierLiftCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "lift NAME",
		Short:   "Lift a barrier",
		Long:    `Lift a barrier, which unblocks all current and future waiters. Lifting a barrier that is not set has no effect.`,
		Example: `  lockctl barrier lift maintenance`,
		Args:    cmdline.NameArgs(1, 1),
		RunE:    setBarrier(env, false),
	}
}

// setBarrier returns a RunE function that sets or lifts a barrier.
func setBarrier(env *cmdutil.Env, set bool) func(*cobra.Command, []string) error {
	state := "lifted"
	if set {
		state = "set"
	}
	return cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
		if err := cmdrun.NewOperator(env, c).SetBarrier(ctx, args[0], set, ""); err != nil {
			return err
		}
		return output.WriteIfJSON(env, barrierStateJSON{Header: output.NewHeader(c, args[0]), State: state})
	})
}

func newBarrierWaitCommand(env *cmdutil.Env) *cobra.Command {
	var o waitOptions
	cmd := &cobra.Command{
		Use:   "wait NAME",
		Short: "Wait until a barrier is lifted",
		Long: `Wait until a barrier is lifted. If the barrier is not set, return immediately.

Exits with code 75 if the barrier is still set after --timeout, with code 69 if its state is unknown
then, and with code 64 if it is removed or lost without being lifted.`,
		Example: `  lockctl barrier wait maintenance --timeout 1h && ./start`,
		Args:    cmdline.NameArgs(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			return cmdline.CheckWaitFlags(o.timeout, cmd.Flags().Changed)
		},
		RunE: cmdrun.WithReader(env, backend.NoTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			barrier, err := c.Recipes.Barrier(args[0])
			if err != nil {
				return err
			}
			if err := waitFor(ctx, env, fmt.Sprintf("barrier %q", args[0]), barrier.Wait, o); err != nil {
				return withState(ctx, err, func(context.Context) string { return "the barrier is still set" })
			}
			return output.WriteIfJSON(env, barrierStateJSON{Header: output.NewHeader(c, args[0]), State: "lifted"})
		}),
	}
	o.addFlags(cmd.Flags())
	return cmd
}

// waitOptions are the flags of "barrier wait" and "latch wait".
type waitOptions struct {
	timeout time.Duration
	verbose bool
}

func (o *waitOptions) addFlags(flags *pflag.FlagSet) {
	cmdline.AddWaitFlags(flags, &o.timeout)
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log progress to standard error")
}

// waitFor waits for a barrier or a latch.
func waitFor(ctx context.Context, env *cmdutil.Env, what string, wait func(context.Context) error, o waitOptions) error {
	if o.verbose {
		env.Logf("waiting for %s", what)
	} else {
		defer env.ReportLongWait(what)()
	}
	_, err := cmdutil.Wait(ctx, o.timeout, what, func(ctx context.Context) (any, error) { return nil, wait(ctx) })
	return err
}

// withState appends the state of a barrier or latch to the error of a wait that timed out. state returns "" if it
// cannot determine the state. Other errors are returned unchanged.
func withState(ctx context.Context, err error, state func(context.Context) string) error {
	if !cmdutil.IsContended(err) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, explain.HolderTimeout)
	defer cancel()
	if text := state(ctx); text != "" {
		return fmt.Errorf("%w; %s", err, text)
	}
	return err
}

func checkCount(count int) error {
	if count < 1 {
		return cmdutil.UsageErrorf("--count is required and must be at least 1")
	}
	return nil
}

// barrierStateJSON is the JSON output of the barrier and latch commands.
type barrierStateJSON struct {
	output.Header
	State string `json:"state"`          // "set", "lifted" or "entered" for a barrier; "closed" or "open" for a latch
	Left  *int   `json:"left,omitempty"` // a latch's remaining count
}
