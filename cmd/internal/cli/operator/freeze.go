package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/text/storedtext"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// maxListedHolders limits the current holders that "freeze" names.
const maxListedHolders = 10

// NewFreezeCommand returns "lockctl freeze".
func NewFreezeCommand(env *cmdutil.Env) *cobra.Command {
	var o recipes.FreezeOptions
	var end cmdline.EndFlags
	var list bool
	cmd := &cobra.Command{
		Use:         "freeze NAME|PREFIX/ [flags]",
		Annotations: map[string]string{help.AltUsage: "--list"},
		Short:       "Stop locks and job runs from being granted (change freeze)",
		Long: `Stop granting the locks, semaphores and job runs with a name, or under a prefix that ends in "/" or "*".
The freeze is stored in the backend and needs no running process. It lasts until the time set by
--until or --for, or else until "lockctl unfreeze". It replaces a freeze with the same target and
reason, and coexists with all others. It does not stop work queues; see "lockctl queue pause".

Current holders finish, and may take further locks to do so. Others wait, and "hold --try" exits with
code 75. To proceed anyway, use --override-freeze REASON with "hold" or "job run". An election is
frozen only by its exact name. Freezes, unfreezes and overrides are recorded in the audit log.

The command takes about 5 seconds. Once it has returned, no new work gets a lock that it covers.
Older versions and lease clients ignore freezes; the command names any that it sees.`,
		Example: `  lockctl freeze deploy/ --until "monday 08:00" --reason "month end"
  lockctl freeze deploy/production --for 2h --reason "incident 4711"
  lockctl freeze --list`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			isSet := cmd.Flags().Changed
			switch {
			case list && (len(args) > 0 || slices.ContainsFunc([]string{"until", "for", "reason"}, isSet)):
				return cmdutil.UsageErrorf("--list takes no name and no other flags")
			case list:
				return cmdrun.WithReader(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, _ []string) error {
					freezes, err := c.Recipes.Freezes(ctx)
					if err != nil && len(freezes) == 0 {
						return err
					}
					return cmp.Or(output.WriteFreezes(env, c, freezes), err) // some may be malformed
				})(cmd, args)
			}
			if err := targetArgs(cmd, args); err != nil {
				return err
			}
			o.Until, err = end.Parse(env, isSet)
			if err != nil {
				return err
			}
			return cmdrun.WithConn(env, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, args []string) error {
				return runFreeze(ctx, env, c, args[0], o)
			})(cmd, args)
		},
	}
	end.AddTo(cmd.Flags(), "end the freeze")
	cmd.Flags().StringVar(&o.Reason, "reason", "", "`TEXT`: reason to show to waiters and in the audit log")
	cmd.Flags().BoolVar(&list, "list", false, "list the active freezes")
	return cmd
}

// targetArgs accepts the target of a freeze.
func targetArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return cmdutil.UsageErrorf(`%s requires a name or a prefix such as deploy/; "lockctl freeze --list" lists the freezes`, cmdline.CommandName(cmd))
	case len(args) > 1:
		return cmdutil.UsageErrorf(`%s: unexpected argument %q; give one name or prefix, and quote a "*" or a value with spaces`, cmdline.CommandName(cmd), args[1])
	case cmd.ArgsLenAtDash() < 0 && (args[0] == "list" || args[0] == "ls"):
		return cmdutil.UsageErrorf(`to list the freezes, use "lockctl freeze --list"; for a lock named %q, put "--" before the name`, args[0])
	}
	return nil
}

// freezeResultJSON is the JSON output of "lockctl freeze".
type freezeResultJSON struct {
	output.FreezeJSON
	Held      []string        `json:"held"`       // the names of the covered locks that are still held
	IgnoredBy []recipes.Owner `json:"ignored_by"` // the processes that cannot honor the freeze
}

func runFreeze(ctx context.Context, env *cmdutil.Env, c *backend.Conn, target string, o recipes.FreezeOptions) error {
	result, err := c.Recipes.Freeze(ctx, target, &o)
	if err != nil && ctx.Err() != nil { // the cause, such as a signal, replaces err
		if result.Target != "" {
			env.Logf(`the freeze of %q is stored and stays in place; to end it, run "lockctl unfreeze"`, result.Target)
		} else if interrupt.Err(ctx) != nil {
			env.Logf(`if the freeze of %q was already stored, it stays in place; to check, run "lockctl freeze --list"`, target)
		}
	}
	if err != nil {
		return cmdutil.FlagError(err, map[string]string{"FreezeOptions.Until": "the end of the freeze", "target": "the name or prefix"})
	}
	scope := fmt.Sprintf("the name %q", result.Target)
	prefix, isPrefix := result.Prefix()
	switch {
	case isPrefix && prefix == "":
		scope = "all locks and jobs"
	case isPrefix:
		scope = fmt.Sprintf("all names that start with %q", prefix)
	}
	env.Logf("froze %s %s", scope, output.UntilText(result.Until, time.Now(), `you run "lockctl unfreeze"`))
	reportOtherFreezes(ctx, env, c, result)
	if prefix == "/" {
		env.Logf(`this does not cover names such as "deploy/x"; to freeze everything, use '*'`)
	}
	if strings.Contains(target, ",") {
		env.Logf("the comma is part of the name; to freeze several targets, run the command for each")
	}
	if !isPrefix && !strings.Contains(target, "/") {
		env.Logf("this does not cover names such as %q; for those, freeze %q", target+"/x", target+"/")
	}
	if !isPrefix {
		reportQueue(ctx, env, c, result.Target)
	}
	out := freezeResultJSON{output.NewFreezeJSON(c, result.Freeze), []string{}, append([]recipes.Owner{}, result.IgnoredBy...)}
	for i, lock := range result.Held {
		out.Held = append(out.Held, lock.Name)
		if i < maxListedHolders {
			env.Logf("%q is still held by %s", lock.Name, output.Owners(lock.Holders()))
		}
	}
	if more := len(result.Held) - maxListedHolders; more > 0 {
		env.Logf("and %s", human.Count(more, "more held lock"))
	}
	reportRunningJobs(ctx, env, c, result.Freeze)
	for _, owner := range result.IgnoredBy {
		if owner == (recipes.Owner{}) {
			env.Logf("warning: another program uses a covered lock, and ignores freezes")
		} else {
			env.Logf("warning: %s ignores freezes, because it is an older version or uses a lease client; wait for it to finish, or stop it", owner)
		}
	}
	return output.WriteIfJSON(env, out)
}

// reportOtherFreezes names the freeze that was replaced, and the target's other freezes.
func reportOtherFreezes(ctx context.Context, env *cmdutil.Env, c *backend.Conn, result recipes.FreezeResult) {
	if old := result.Replaced; old != nil {
		env.Logf("this replaces an earlier freeze: %s", output.FreezeText(*old, old.Target, time.Now()))
	}
	freezes, err := c.Recipes.Freezes(ctx)
	if err != nil {
		env.Logf("warning: %v", err)
	}
	for _, f := range freezes {
		if f.Target == result.Target && f.Reason != result.Reason {
			env.Logf("%q is also %s", f.Target, output.FreezeText(f, f.Target, time.Now()))
		}
	}
}

// reportQueue warns if the frozen name is that of a work queue, which the operator probably meant to stop.
func reportQueue(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string) {
	switch queues, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}, Name: name, SummarizeAbove: 1}); {
	case len(queues) > 0:
		env.Logf("warning: a freeze does not stop the work queue %q; use: lockctl queue pause %s", name, explain.NameArgument(name))
	case err != nil:
		env.Logf("warning: cannot check for a work queue of that name: %v", err)
	}
}

// reportRunningJobs names the covered jobs that have a run in progress. An idle job holds its lock too.
func reportRunningJobs(ctx context.Context, env *cmdutil.Env, c *backend.Conn, f recipes.Freeze) {
	filter := recipes.Filter{Kinds: []recipes.Kind{recipes.KindJob}}
	if prefix, ok := f.Prefix(); ok {
		filter.Prefix = prefix
	} else {
		filter.Name = f.Target
	}
	jobs, err := c.Recipes.Objects(ctx, filter)
	if err != nil {
		env.Logf("warning: cannot check for running jobs: %v", err)
	}
	for _, o := range jobs {
		if s, err := job.StateOf(o); err == nil && f.CoversObject(o) && (s.Running || s.RunningManually()) {
			env.Logf("job %q is still running on %s", o.Name, output.Owners(o.Holders()))
		}
	}
}

// NewUnfreezeCommand returns "lockctl unfreeze".
func NewUnfreezeCommand(env *cmdutil.Env) *cobra.Command {
	var reason, only string
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use:   "unfreeze NAME|PREFIX/",
		Short: "End a freeze",
		Long: `End the freezes that have exactly this name or prefix. Waiters continue immediately, in order.
A script should use --only, so that it cannot end a freeze that someone else has set.

Ending a freeze that does not exist has no effect. If another freeze still covers the name, the
command names it and exits with code 75.`,
		Example: `  lockctl unfreeze deploy/ --reason "books are closed"
  lockctl unfreeze deploy/ --only "restarting the registry"`,
		Args: targetArgs,
		RunE: cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			only, _ = storedtext.Fit(only) // as the freeze has stored it
			return runUnfreeze(ctx, env, c, args[0], reason, func(f recipes.Freeze) bool { return !cmd.Flags().Changed("only") || f.Reason == only })
		}),
	}
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	cmd.Flags().StringVar(&only, "only", "", "end only the freeze that was set with the reason `TEXT`")
	return cmd
}

// unfreezeJSON is the JSON output of "lockctl unfreeze".
type unfreezeJSON struct {
	output.Header
	Unfrozen bool `json:"unfrozen"` // false if there was no such freeze
}

func runUnfreeze(ctx context.Context, env *cmdutil.Env, c *backend.Conn, target, reason string, match func(recipes.Freeze) bool) error {
	ended, err := c.Recipes.UnfreezeFunc(ctx, target, reason, match)
	if err != nil {
		return cmdutil.FlagError(err, map[string]string{"target": "the name or prefix"})
	}
	for _, f := range ended {
		env.Logf("unfroze %q, which was %s", f.Target, output.EndedFreezeText(f))
	}
	if err := output.WriteIfJSON(env, unfreezeJSON{output.NewHeader(c, target), len(ended) > 0}); err != nil {
		return err
	}
	remaining, err := c.Recipes.Freezes(ctx)
	name, isPrefix := recipes.Freeze{Target: target}.Prefix()
	switch {
	case len(ended) > 0:
	case slices.ContainsFunc(remaining, func(f recipes.Freeze) bool { return f.Target == target }):
		env.Logf("no freeze of %q has that reason", target)
	default:
		env.Logf("there is no freeze of %q", target)
	}
	stillFrozen := func(name string, f recipes.Freeze) {
		if err != nil { // name every freeze
			env.Logf("%v", err)
		}
		err = cmdutil.Errorf(cmdutil.ExitNotAcquired, "%q is still %s", name, output.FreezeText(f, name, time.Now()))
	}
	for _, f := range remaining {
		switch {
		case f.Covers(recipes.KindLock, name):
			stillFrozen(target, f)
		case len(ended) == 0 && (f.Target == name+"/" || f.Target == name+"*"): // most likely what the user meant
			stillFrozen(f.Target, f)
		case isPrefix && strings.HasPrefix(f.Target, name), strings.HasPrefix(f.Target, name+"/"):
			env.Logf("%q is still %s", f.Target, output.FreezeText(f, f.Target, time.Now()))
		}
	}
	return err
}
