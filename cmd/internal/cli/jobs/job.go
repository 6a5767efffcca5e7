// Package jobs defines the job and cron commands.
package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

const jobHelp = `Run a command on a schedule until interrupted. Start the same "lockctl job" on several machines,
and only one of them runs the command for each tick (scheduled time). To run many jobs in one process,
use "lockctl cron".

Jobs require etcd, ZooKeeper, PostgreSQL, MySQL, SQLite or Redis. On Redis, a failover or restart can undo
acknowledged writes, so a tick can run twice. The same applies to a failover of a SQL database with
asynchronous replication. On the other stores, run "lockctl hold --try --min-hold" from cron.

The process that holds the job's lock runs the command. If that process exits or crashes, the
next waiter takes over. The backend records the last tick. Use --state to show the job's state,
including its recent runs, and --reset to clear it.

"job pause NAME" stops scheduled runs until "job resume NAME", --for or --until. "job run NAME" makes
the process that holds the job's lock run the command once, now, even during a pause.

If the job's lock cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before another process can run the job. On a shutdown signal, the running command gets --finish
to complete. lockctl then forwards the signal, and the run counts as failed regardless of the exit code.

The command has empty standard input and receives these environment variables:
  LOCKCTL_TICK      scheduled time of this run
  LOCKCTL_ATTEMPT   attempt number for this tick
  LOCKCTL_MISSED    number of missed ticks that this run also covers
  LOCKCTL_MANUAL    1 for a run that "job run" started, and otherwise 0
  LOCKCTL_NAME      name of the job
  LOCKCTL_TOKEN     fencing token
  LOCKCTL_OWNER     identity of the holder
  LOCKCTL_DEADLINE  time at which the hold expires unless it is renewed

lockctl exits with 0 if interrupted between runs, with the command's exit code if interrupted
during a run, or:
   64  invalid input
   69  backend unavailable at startup
   77  access denied
  126  command cannot be run
  127  command not found
  141  a run failed while standard output or standard error was closed`

// NewJobCommand returns "lockctl job".
func NewJobCommand(env *cmdutil.Env) *cobra.Command {
	o, actionOptions := jobOptions{}, jobActionOptions{}
	cmd := &cobra.Command{
		Use:         "job NAME --every DURATION|--cron EXPRESSION [flags] -- CMD [ARGS...]",
		Annotations: map[string]string{help.AltUsage: "NAME --state|--reset [flags]\npause|resume|run NAME [flags]"},
		Short:       "Run a command on a schedule, once across all machines (distributed cron)",
		Long:        jobHelp,
		Example: `  lockctl job reports/daily --cron "0 3 * * *" -- ./report.sh
  lockctl job reports/daily --cron "30 2 * * *" --location Europe/Berlin -- ./report.sh
  lockctl job sync --every 5m --at-least-once --finish 1m --max-run 1h -- ./sync.sh
  lockctl job sync --state
  lockctl job pause sync --for 2h --reason "database upgrade"
  lockctl job run sync --wait`,
		Args: cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch action, err := jobAction(cmd, args); {
			case err != nil:
				return err
			case action != "":
				return runJobAction(cmd, env, action, args[1], actionOptions)
			}
			if err := o.parse(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			switch {
			case o.state:
				return runJobState(cmd.Context(), env, o.Name)
			case o.reset:
				return runJobReset(cmd.Context(), env, o.Name)
			}
			return runJob(cmd.Context(), env, o)
		},
	}
	o.addFlags(cmd)
	actionOptions.addFlags(cmd.Flags())
	return cmd
}

// runJob waits for the job's lock and runs the command for each tick, until a signal arrives or a permanent error
// occurs.
func runJob(ctx context.Context, env *cmdutil.Env, o jobOptions) (err error) {
	if err := cmdline.ApplyDefaultFinish(env, &o.AttemptOptions); err != nil {
		return err
	}
	r, err := runner.Start(ctx, env, o.Options, backend.Recipes)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	if err := r.CheckNested(ctx, []string{o.Name}, false); err != nil {
		return err
	}
	explain.ReportHolders(ctx, r, []string{o.Name})
	for _, note := range scheduleNotes(o.job.Cron, o.location, time.Local, env.Getenv) {
		r.Env.Logf("job %q %s", o.Name, note)
	}

	canceled := ctx.Done()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	w, err := newJobWorker(&jobCommand{Runner: r}, o, cancel)
	if err != nil {
		return err
	}
	r.Env.NotifyReady("")
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { w.handleSignals(canceled, done) })
	err = w.run(r.WithEnclosing(ctx))
	close(done)
	wg.Wait()
	if ctx.Err() != nil {
		return w.result
	}
	return err
}

func runJobState(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	ctx, c, err := backend.ConnectReader(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	s, err := job.Inspect(ctx, c.Recipes, name)
	if err != nil {
		return err
	}
	return output.WriteJobState(env, output.NewHeader(c, name), s)
}

// runJobReset clears the job's stored state, and waits for the current holder to release the job's lock.
func runJobReset(ctx context.Context, env *cmdutil.Env, name string) (err error) {
	ctx, c, err := backend.Connect(ctx, env, backend.NoTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	operator := cmdrun.NewOperatorFor(ctx, env, c, recipes.KindJob, name)
	if err := job.Reset(ctx, c.Recipes, name); err != nil {
		return err
	}
	operator.Note(ctx, recipes.Act{Do: recipes.ActReset, Kind: recipes.KindJob, Name: name})
	return nil
}
