package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// "job pause NAME", "job resume NAME" and "job run NAME" are not cobra subcommands, because a job may be named "pause".
// Two arguments without "--" mean an action, since a job's own command line never has that form.

// jobActionFlags returns the flags that each action accepts.
func jobActionFlags() map[string][]string {
	return map[string][]string{"pause": {"reason", "for", "until"}, "resume": {"reason"}, "run": {"reason", "wait", "override-freeze"}}
}

// jobActionOptions are the flags of the actions.
type jobActionOptions struct {
	reason   string
	end      cmdline.EndFlags
	wait     bool
	override string
}

func (o *jobActionOptions) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&o.reason, "reason", "", "`TEXT`: with pause, resume or run, the reason to record in the audit log")
	o.end.AddTo(flags, "with pause, resume")
	flags.BoolVar(&o.wait, "wait", false, "with run, wait for the run to end, and exit with the command's exit code")
	flags.StringVar(&o.override, "override-freeze", "", "with run, run even if the job is frozen, and record this `REASON` in the audit log")
}

// jobAction returns the action that the arguments select, or "" if they are those of a job. It also rejects the flags
// that do not apply.
func jobAction(cmd *cobra.Command, args []string) (action string, err error) {
	actions, flags := jobActionFlags(), cmd.Flags()
	isAction := func(arg string) bool { return actions[arg] != nil }
	hasCommand := cmd.ArgsLenAtDash() >= 0 && (len(args) != 2 || !strings.HasPrefix(args[1], "-")) // such a name needs "--"
	ownJob := hasCommand || slices.ContainsFunc([]string{"every", "cron", "state", "reset"}, flags.Changed)
	switch {
	case ownJob:
	case isAction(args[0]) && len(args) == 2:
		action = args[0]
	case isAction(args[0]):
		return "", cmdutil.UsageErrorf("job %s requires one job name: lockctl job %[1]s NAME", args[0])
	case len(args) == 2 && isAction(args[1]):
		return "", cmdutil.UsageErrorf("the action comes before the name: lockctl job %s NAME", args[1])
	case len(args) == 2:
		return "", cmdutil.UsageErrorf(`job: %q is not pause, resume or run; to schedule a command, use --every or --cron`, args[0])
	}
	flags.Visit(func(f *pflag.Flag) {
		var users []string
		for _, name := range []string{"pause", "resume", "run"} {
			if slices.Contains(actions[name], f.Name) {
				users = append(users, `"lockctl job `+name+` NAME"`)
			}
		}
		switch {
		case slices.Contains(actions[action], f.Name), cmd.InheritedFlags().Lookup(f.Name) != nil:
		case len(users) > 0:
			err = cmdutil.UsageErrorf("--%s applies only to %s", f.Name, strings.Join(users, " or "))
		case action != "":
			err = cmdutil.UsageErrorf(`--%s does not apply to "lockctl job %s"`, f.Name, action)
		}
	})
	return action, err
}

// runJobAction performs an action on the named job.
func runJobAction(cmd *cobra.Command, env *cmdutil.Env, action, name string, o jobActionOptions) error {
	until, err := o.end.Parse(env, cmd.Flags().Changed)
	if err != nil {
		return err
	}
	if err := cmdline.CheckOverride(o.override, cmd.Flags().Changed); err != nil {
		return err
	}
	policy := backend.WhileResponsive
	if action == "run" {
		policy = backend.NoTimeout // runJobNow applies it to each step
	}
	// A job that exists has created its tables.
	return cmdrun.WithReader(env, policy, func(ctx context.Context, c *backend.Conn, _ []string) error {
		if _, ok := c.Client.(*recipes.Client); !ok {
			return fmt.Errorf("job %q: %w", name, job.ErrNoJob)
		}
		switch action {
		case "pause":
			return pauseJob(ctx, env, c, name, job.PauseOptions{Until: until, Reason: o.reason})
		case "resume":
			return resumeJob(ctx, env, c, name, o.reason)
		}
		return runJobNow(ctx, env, c, name, o)
	})(cmd, nil)
}

func pauseJob(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string, o job.PauseOptions) error {
	if err := cmdrun.NewOperator(env, c).PauseJob(ctx, name, o); err != nil {
		return err
	}
	s, err := job.Inspect(ctx, c.Recipes, name)
	if err != nil {
		return err
	}
	text := output.UntilText(o.Until, time.Now(), `you run "lockctl job resume"`)
	if s.Running || s.RunningManually() {
		text += "; the current run continues"
	}
	env.Logf("job %q is paused %s", name, text)
	lock, err := c.Recipes.Inspect(ctx, name)
	if err != nil {
		return err
	}
	for _, e := range lock.Entries {
		if e.Kind == recipes.KindJob && e.IsLegacy() {
			env.Logf("warning: %s runs an older version, which ignores the pause", e.Owner)
		}
	}
	if !env.JSON() {
		return nil
	}
	return output.WriteJobState(env, output.NewHeader(c, name), s)
}

func resumeJob(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name, reason string) error {
	pause, err := cmdrun.NewOperator(env, c).ResumeJob(ctx, name, reason)
	if err != nil {
		return err
	}
	if pause == nil {
		env.Logf("job %q was not paused", name)
	} else {
		env.Logf("resumed job %q", name)
	}
	if f, err := c.Recipes.Frozen(ctx, recipes.KindJob, name); err == nil && f != nil {
		env.Logf("job %q is still %s", name, output.FreezeText(*f, name, time.Now()))
	}
	return output.WriteIfJSON(env, jobResumeJSON{output.NewHeader(c, name), pause != nil})
}

func runJobNow(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string, o jobActionOptions) error {
	a, err := whileResponsive(ctx, c, func(ctx context.Context) (job.Attempt, error) {
		return cmdrun.NewOperator(env, c).RunJob(ctx, name, job.RunOptions{
			Reason: o.reason, OverrideFreeze: o.override,
			Delayed: func(s job.State) { env.Logf("job %q: waiting for %s to start the run (%s)", name, s.Holder.Owner, s) },
		})
	})
	if err != nil && a.Manual != nil {
		env.Logf("job %q: the run has started", name)
	}
	if held := explain.AsHeld(err); held != nil && held.Freeze != nil {
		return explain.FrozenError(fmt.Sprintf("job %q", name), held)
	}
	if errors.Is(err, recipes.ErrConflict) && !errors.Is(err, job.ErrNoJob) {
		return cmdutil.WithCode(cmdutil.ExitNotAcquired, err)
	}
	if err != nil {
		return err
	}
	env.Logf("job %q: the run has started on %s", name, a.By)
	if o.wait {
		if a, err = awaitJobRun(ctx, env, c, name, a); err != nil {
			return err
		}
	}
	if err := output.WriteJobRun(env, output.NewHeader(c, name), a, o.wait); err != nil || !o.wait {
		return err
	}
	switch {
	case a.Outcome == job.Completed:
		return nil
	case a.Outcome == job.Abandoned:
		return &cmdutil.ExitError{Code: cmdutil.ExitLost}
	case a.ExitCode != nil && *a.ExitCode > 0 && *a.ExitCode < 256:
		return &cmdutil.ExitError{Code: *a.ExitCode}
	}
	return &cmdutil.ExitError{Code: 1}
}

// awaitJobRun waits for the outcome of a manual run. It continues through an outage, because the run does.
func awaitJobRun(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string, a job.Attempt) (_ job.Attempt, err error) {
	var reported time.Time
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		a, err = whileResponsive(ctx, c, func(ctx context.Context) (job.Attempt, error) { return job.Await(ctx, c.Recipes, name, a) })
		if ctx.Err() != nil || !errors.Is(err, recipes.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
			return a, err
		}
		if time.Since(reported) > time.Minute {
			reported = time.Now()
			env.Logf("job %q: cannot reach the backend; still waiting for the outcome of the run", name)
		}
	}
}

// whileResponsive calls step under the policy [backend.WhileResponsive].
func whileResponsive(ctx context.Context, c *backend.Conn, step func(context.Context) (job.Attempt, error)) (job.Attempt, error) {
	ctx, stop := backend.WhileResponsive(ctx, c)
	defer stop()
	a, err := step(ctx)
	return a, interrupt.Cause(ctx, err)
}

// jobResumeJSON is the JSON output of "lockctl job resume".
type jobResumeJSON struct {
	output.Header
	Resumed bool `json:"resumed"` // false if the job was not paused
}
