package groups

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/recipes"
)

func newBarrierEnterCommand(env *cmdutil.Env) *cobra.Command {
	o := enterOptions{}
	cmd := &cobra.Command{
		Use:   "enter NAME --count N [flags] [-- CMD ARGS...]",
		Short: "Start and finish together with other processes",
		Long: `Wait until N participants have arrived, run a command, and then wait until all N commands have finished.
Without a command, only wait for the other participants to arrive.

All participants must use the same --count. Each round has exactly N participants, so later arrivals join
the next round. If a participant dies during a round, the others do not
wait for its command to finish.

The command receives these environment variables:
  LOCKCTL_NAME      name of the barrier
  LOCKCTL_OWNER     identity of this participant
  LOCKCTL_DEADLINE  time at which its session expires unless it is renewed

If the session
is about to expire, the command and its child processes receive SIGTERM and then SIGKILL, before the
other participants consider this one dead.

lockctl exits with the command's exit code, 128+n if signal n killed it or interrupted the wait, or:
   64  invalid input, or --count differs from the barrier's count
   69  backend unavailable
   75  --timeout expired, or another client removed this waiter
   76  this participant was considered dead while the command was running
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl barrier enter load-test --count 5 -- ./client.sh`,
		Args:    cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmdline.ParseRunArgs(&o.Options, "barrier enter NAME --count N", "barrier", args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			if err := checkCount(o.count); err != nil {
				return err
			}
			return runBarrierEnter(cmd.Context(), env, o)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.count, "count", 0, "`NUMBER` of participants (required)")
	cmdline.AddWaitFlags(flags, &o.Timeout)
	cmdline.AddRunFlags(flags, &o.Options, "`DURATION` after which a crashed participant is considered dead")
	return cmd
}

// enterOptions are the flags and arguments of barrier enter.
type enterOptions struct {
	runner.Options
	count int
}

// runBarrierEnter waits for all participants to arrive, runs the command, and waits for all of them to finish.
func runBarrierEnter(ctx context.Context, env *cmdutil.Env, o enterOptions) (err error) {
	r, err := runner.Start(ctx, env, o.Options, backend.Recipes)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	barrier, err := r.Conn.Recipes.DoubleBarrier(o.Name, o.count)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("barrier %q", o.Name)
	r.Verbosef("waiting at %s", what)
	waiting, stop := interrupt.OnSignal(ctx, r.Signals)
	endWait := r.ReportLongWait(fmt.Sprintf("the other participants of barrier %q", o.Name))
	crossing, err := runner.Acquire(waiting, r, what, barrier.Enter)
	endWait()
	stop()
	if err != nil {
		return withState(ctx, interrupt.Cause(waiting, err), func(ctx context.Context) string { return arrivalsText(ctx, r, o) })
	}
	err = interrupt.Err(waiting) // a signal can arrive just as the barrier opens
	waitForOthers := err == nil && len(r.Command) > 0
	switch {
	case waitForOthers:
		r.Verbosef("entered %s", what)
		_, err = r.Run(runner.Lease{Lease: crossing, What: what, Env: []string{"LOCKCTL_NAME=" + o.Name}})
		waitForOthers = !runner.IsLost(err)
	case err == nil:
		err = output.WriteIfJSON(r.Env, barrierStateJSON{Header: output.NewHeader(r.Conn, o.Name), State: "entered"})
	}
	r.Verbosef("leaving %s", what)
	return leaveBarrier(ctx, r, crossing, err, waitForOthers)
}

// arrivalsText reports how many participants, including this one, have arrived at a double barrier.
func arrivalsText(ctx context.Context, r *runner.Runner, o enterOptions) string {
	objects, err := r.Conn.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindDoubleBarrier}, Name: o.Name})
	if err != nil || len(objects) != 1 {
		return ""
	}
	if objects[0].Holding > 0 {
		return "another round is still in progress"
	}
	arrived := 1
	for _, e := range objects[0].Waiters() {
		if e.Session != r.Conn.SessionID() { // this session's entry is removed in the background
			arrived++
		}
	}
	if arrived >= o.count { // others arrived after the timeout
		return ""
	}
	return fmt.Sprintf("%d of %d participants arrived", arrived, o.count)
}

// leaveBarrier leaves a double barrier and, if waitForOthers is set, waits for the other participants to finish. result
// is the outcome so far. It takes precedence over any error from leaving, except a newly detected loss.
func leaveBarrier(ctx context.Context, r *runner.Runner, crossing *recipes.Crossing, result error, waitForOthers bool) error {
	waiting, cancel := interrupt.OnSignal(ctx, r.Signals)
	defer cancel()
	if !waitForOthers {
		cancel() // Leave still leaves, but returns without waiting
	}
	err := crossing.Leave(waiting)
	switch {
	case errors.Is(err, recipes.ErrLost) && !runner.IsLost(result):
		return cmdutil.WithCode(cmdutil.ExitLost, err)
	case result != nil || !waitForOthers:
		return result
	}
	return interrupt.Cause(waiting, err)
}
