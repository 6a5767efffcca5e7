package cmdline

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/input/weblink"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/recipes"
)

// AddWaitFlags adds --timeout and --quiet.
func AddWaitFlags(flags *pflag.FlagSet, timeout *time.Duration) {
	flags.DurationVar(timeout, "timeout", 0, "`DURATION`: maximum time to wait, such as 30s (default: no limit)")
	AddQuietFlag(flags)
}

// CheckWaitFlags validates the flags of AddWaitFlags.
func CheckWaitFlags(timeout time.Duration, isSet func(flag string) bool) error {
	switch {
	case isSet("timeout") && timeout <= 0:
		return cmdutil.UsageErrorf("--timeout must be positive, not %v", timeout)
	case isSet("quiet") && isSet("verbose"):
		return cmdutil.UsageErrorf("--quiet and --verbose are mutually exclusive")
	}
	return nil
}

// AddQuietFlag adds --quiet, which cli.Main reads.
func AddQuietFlag(flags *pflag.FlagSet) {
	flags.BoolP("quiet", "q", false, "suppress the error message for exit code 75")
}

// AddReasonFlag adds --reason to a command that writes an audit entry.
func AddReasonFlag(flags *pflag.FlagSet, reason *string) {
	flags.StringVar(reason, "reason", "", "`TEXT`: reason to record in the audit log (see lockctl history)")
}

// CheckOverride validates --override-freeze. A reason that looks like a flag means that the reason was left out.
func CheckOverride(reason string, isSet func(flag string) bool) error {
	if isSet("override-freeze") && (strings.TrimSpace(reason) == "" || strings.HasPrefix(reason, "-")) {
		return cmdutil.UsageErrorf(`--override-freeze requires a reason, as in --override-freeze "hotfix for the outage"`)
	}
	return nil
}

// KindsFlag is the value of --kind.
type KindsFlag []recipes.Kind

// AddTo adds --kind to cmd.
func (k *KindsFlag) AddTo(cmd *cobra.Command) {
	cmd.Flags().Var(k, "kind", "filter by `KIND` (comma-separated): "+KindNames()+"; \"lock\" matches every kind of lock, including elections and jobs")
}

// KindNames lists the valid values of --kind.
func KindNames() string {
	var names []string
	for _, kind := range recipes.Kinds() {
		names = append(names, string(kind))
	}
	return strings.Join(names, ", ")
}

// String implements [pflag.Value]. It is empty so that the help shows no default.
func (k *KindsFlag) String() string { return "" }

// Type implements [pflag.Value].
func (k *KindsFlag) Type() string { return "KIND" }

// Set implements [pflag.Value]. It appends a comma-separated list of kinds.
func (k *KindsFlag) Set(text string) error {
	words, err := parse.List(text)
	if err != nil {
		return err
	}
	for _, word := range words {
		kind := recipes.Kind(word)
		if !slices.Contains(recipes.Kinds(), kind) {
			return fmt.Errorf("unknown kind %q; valid kinds are %s", word, KindNames())
		}
		*k = append(*k, kind)
	}
	return nil
}

// AddRunFlags adds the flags of commands that run a child process, except --timeout. ttl is the help text of --ttl.
func AddRunFlags(flags *pflag.FlagSet, o *runner.Options, ttl string) {
	flags.Var(TTLValue(&o.TTL), "ttl", ttl+";\na range such as 5s..60s adapts to stalls and slow renewals\n"+
		"(default: the backend URL's ttl, or 15s; 40s on ZooKeeper)")
	AddOwnerFlags(flags, o)
	flags.BoolVar(&o.AllProcesses, "all-processes", false,
		"treat daemons and other processes in a new session, as under su(1) or script(1), as part of the command: "+
			"forward signals to them, and wait for them to exit; a loss or timeout terminates them in any case")
	flags.BoolVar(&o.AllowUnkillable, "allow-unkillable", false,
		"run a command that lockctl cannot kill, as under sudo(8), although it can then outlive the hold")
	AddSignalFlag(flags, o)
	flags.BoolVarP(&o.Verbose, "verbose", "v", false, "log progress to standard error")
}

// AddSignalFlag adds --signal-command-only.
func AddSignalFlag(flags *pflag.FlagSet, o *runner.Options) {
	flags.BoolVar(&o.CommandOnly, "signal-command-only", false,
		"signal only the command, for wrappers that forward signals; SIGKILL still reaches its child processes")
}

// AddOwnerFlags adds the flags that describe a holder to others.
func AddOwnerFlags(flags *pflag.FlagSet, o *runner.Options) {
	flags.StringVar(&o.Label, "label", "", "descriptive `TEXT` to show next to the owner")
	flags.StringVar(&o.Link, "link", "", "`URL` to show next to the owner, such as the page of a CI job\n"+
		"(default: $"+runner.LinkVariable+", or the current CI job)")
}

// ParseRunArgs stores the name and the command in o, and validates them with the flags of AddRunFlags. The arguments
// from index dash onward followed "--". For messages, usage is a synopsis such as "hold NAME", and what is a noun such
// as "lock".
func ParseRunArgs(o *runner.Options, usage, what string, args []string, dash int, isSet func(flag string) bool) error {
	args, dash = NormalizeDash(args, dash)
	o.Subcommand, _, _ = strings.Cut(usage, " NAME")
	o.Name, o.Command = args[0], args[1:]
	switch {
	case dash == 0:
		return cmdutil.UsageErrorf("the %s name must come before \"--\": lockctl %s -- CMD", what, usage)
	case dash > 1:
		return cmdutil.UsageErrorf("unexpected argument %q before \"--\"; put quotes around a value that contains spaces: lockctl %s -- CMD", args[1], usage)
	case dash < 0 && len(o.Command) > 0:
		return cmdutil.UsageErrorf("put \"--\" between the %s name and the command: lockctl %s -- CMD", what, usage)
	case dash == 1 && len(o.Command) == 0:
		return NoCommandError(usage)
	case len(o.Command) == 0 && o.AllProcesses:
		return cmdutil.UsageErrorf("--all-processes requires a command: lockctl %s -- CMD", usage)
	case len(o.Command) == 0 && o.AllowUnkillable:
		return cmdutil.UsageErrorf("--allow-unkillable requires a command: lockctl %s -- CMD", usage)
	case len(o.Command) == 0 && o.CommandOnly:
		return cmdutil.UsageErrorf("--signal-command-only requires a command: lockctl %s -- CMD", usage)
	}
	return CheckRunFlags(o, isSet)
}

// CheckRunFlags validates the flags of AddRunFlags, and records in o which of them are set.
func CheckRunFlags(o *runner.Options, isSet func(flag string) bool) error {
	if isSet("ttl") {
		if err := backend.CheckTTL("--ttl", o.TTL); err != nil {
			return err
		}
	}
	o.LinkSet = isSet("link")
	if o.LinkSet && o.Link != "" {
		if problem := weblink.Problem(o.Link); problem != "" {
			return cmdutil.UsageErrorf("--link %s %s", termtext.Escape(o.Link), problem)
		}
	}
	o.Quiet = isSet("quiet")
	return CheckWaitFlags(o.Timeout, isSet)
}

// NoCommandError returns the error for a missing command. usage is a synopsis such as "hold NAME".
func NoCommandError(usage string) error {
	return cmdutil.UsageErrorf("missing command: lockctl %s -- CMD", usage)
}

// AddAttemptFlags adds --finish, --max-run and --store-output. each names one execution of the command: "run" or "attempt".
func AddAttemptFlags(flags *pflag.FlagSet, o *runner.AttemptOptions, each string) {
	flags.DurationVar(&o.Finish, "finish", 0, fmt.Sprintf("`DURATION`: on a shutdown signal, give the current %s this long to finish\n"+
		"(default: $LOCKCTL_FINISH, or 7s with SIGKILL after 9s)", each))
	flags.DurationVar(&o.MaxRun, "max-run", 0, fmt.Sprintf("`DURATION`: time limit for each %s; "+
		"a command that exceeds it is terminated and counts as failed", each))
	flags.StringVar(&o.StoreOutput, "store-output", runner.StoreErrors, "`MODE`: output whose end is stored in the backend: errors (standard error of failures), none,\n"+
		"or all (also of successful job runs, and standard output if it goes to the same file)")
}

// CheckAttemptFlags validates the flags of AddAttemptFlags.
func CheckAttemptFlags(o runner.AttemptOptions, isSet func(flag string) bool) error {
	switch {
	case isSet("finish") && o.Finish <= 0:
		return cmdutil.UsageErrorf("--finish must be positive, not %v", o.Finish)
	case isSet("max-run") && o.MaxRun <= 0:
		return cmdutil.UsageErrorf("--max-run must be positive, not %v", o.MaxRun)
	case isSet("store-output") && !slices.Contains([]string{runner.StoreErrors, runner.StoreNone, runner.StoreAll}, o.StoreOutput):
		return cmdutil.UsageErrorf("--store-output must be errors, none or all, not %q", o.StoreOutput)
	}
	return nil
}

// ApplyDefaultFinish sets o.Finish from the environment if --finish is not set. A unit file can thus state its stop timeout
// without conflicting with the flags of its user.
func ApplyDefaultFinish(env *cmdutil.Env, o *runner.AttemptOptions) (err error) {
	text := env.Getenv("LOCKCTL_FINISH")
	if o.Finish != 0 || text == "" {
		return nil
	}
	o.Finish, err = parse.Duration(text)
	if err != nil || o.Finish <= 0 {
		return cmdutil.UsageErrorf("LOCKCTL_FINISH must be a positive duration, such as 1m, not %q", text)
	}
	return nil
}

// LeaseHelp explains in help texts where locks have no wait queue.
const LeaseHelp = `On Kubernetes, DynamoDB and Redlock, locks are plain leases without a wait queue. The same
applies to a SQL database or Redis until a command such as "lockctl job" has set it up for recipes, and to
older clients of that backend.`
