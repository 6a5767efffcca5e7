package cli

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

// addWaitFlags adds --timeout and --quiet.
func addWaitFlags(flags *pflag.FlagSet, timeout *time.Duration) {
	flags.DurationVar(timeout, "timeout", 0, "`DURATION`: maximum time to wait, such as 30s (default: no limit)")
	addQuietFlag(flags)
}

// checkWaitFlags validates the flags of addWaitFlags.
func checkWaitFlags(timeout time.Duration, isSet func(flag string) bool) error {
	switch {
	case isSet("timeout") && timeout <= 0:
		return cmdutil.UsageErrorf("--timeout must be positive, not %v", timeout)
	case isSet("quiet") && isSet("verbose"):
		return cmdutil.UsageErrorf("--quiet and --verbose are mutually exclusive")
	}
	return nil
}

// addQuietFlag adds --quiet, which Main reads.
func addQuietFlag(flags *pflag.FlagSet) {
	flags.BoolP("quiet", "q", false, "suppress the error message for exit code 75")
}

// addReasonFlag adds --reason to a command that writes an audit entry.
func addReasonFlag(flags *pflag.FlagSet, reason *string) {
	flags.StringVar(reason, "reason", "", "`TEXT`: reason to record in the audit log (see lockctl history)")
}

// checkOverride validates --override-freeze. A reason that looks like a flag means that the reason was left out.
func checkOverride(reason string, isSet func(flag string) bool) error {
	if isSet("override-freeze") && (strings.TrimSpace(reason) == "" || strings.HasPrefix(reason, "-")) {
		return cmdutil.UsageErrorf(`--override-freeze requires a reason, as in --override-freeze "hotfix for the outage"`)
	}
	return nil
}

// kindsFlag is the value of --kind.
type kindsFlag []recipes.Kind

func (k *kindsFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().Var(k, "kind", "filter by `KIND` (comma-separated): "+kindNames()+"; \"lock\" matches every kind of lock, including elections and jobs")
}

func kindNames() string {
	var names []string
	for _, kind := range recipes.Kinds() {
		names = append(names, string(kind))
	}
	return strings.Join(names, ", ")
}

// String implements [pflag.Value]. It is empty so that the help shows no default.
func (k *kindsFlag) String() string { return "" }

// Type implements [pflag.Value].
func (k *kindsFlag) Type() string { return "KIND" }

// Set implements [pflag.Value]. It appends a comma-separated list of kinds.
func (k *kindsFlag) Set(text string) error {
	words, err := parse.List(text)
	if err != nil {
		return err
	}
	for _, word := range words {
		kind := recipes.Kind(word)
		if !slices.Contains(recipes.Kinds(), kind) {
			return fmt.Errorf("unknown kind %q; valid kinds are %s", word, kindNames())
		}
		*k = append(*k, kind)
	}
	return nil
}

// addRunFlags adds the flags of commands that run a child process, except --timeout. ttl is the help text of --ttl.
func addRunFlags(flags *pflag.FlagSet, o *runner.Options, ttl string) {
	flags.Var(ttlValue{&o.TTL}, "ttl", ttl+";\na range such as 5s..60s adapts to stalls and slow renewals\n"+
		"(default: the backend URL's ttl, or 15s; 40s on ZooKeeper)")
	addOwnerFlags(flags, o)
	flags.BoolVar(&o.AllProcesses, "all-processes", false,
		"treat all descendants as part of the command, including daemons and processes started by su(1), sudo(8) or script(1): "+
			"wait for them to exit, and terminate them if the command is terminated")
	flags.BoolVarP(&o.Verbose, "verbose", "v", false, "log progress to standard error")
}

// addOwnerFlags adds the flags that describe a holder to others.
func addOwnerFlags(flags *pflag.FlagSet, o *runner.Options) {
	flags.StringVar(&o.Label, "label", "", "descriptive `TEXT` to show next to the owner")
	flags.StringVar(&o.Link, "link", "", "`URL` to show next to the owner, such as the page of a CI job\n"+
		"(default: $"+runner.LinkVariable+", or the current CI job)")
}

// parseRunArgs stores the name and the command in o, and validates them with the flags of addRunFlags. The arguments
// from index dash onward followed "--". For messages, usage is a synopsis such as "hold NAME", and what is a noun such
// as "lock".
func parseRunArgs(o *runner.Options, usage, what string, args []string, dash int, isSet func(flag string) bool) error {
	args, dash = normalizeDash(args, dash)
	o.Subcommand, _, _ = strings.Cut(usage, " NAME")
	o.Name, o.Command = args[0], args[1:]
	switch {
	case dash == 0:
		return cmdutil.UsageErrorf("the %s name must come before \"--\": lockctl %s -- CMD", what, usage)
	case dash < 0 && len(o.Command) > 0, dash > 1:
		return cmdutil.UsageErrorf("put \"--\" between the %s name and the command: lockctl %s -- CMD", what, usage)
	case dash == 1 && len(o.Command) == 0:
		return errNoCommand(usage)
	case len(o.Command) == 0 && o.AllProcesses:
		return cmdutil.UsageErrorf("--all-processes requires a command: lockctl %s -- CMD", usage)
	case isSet("ttl"):
		if err := backend.CheckTTL("--ttl", o.TTL); err != nil {
			return err
		}
	}
	if o.LinkSet = isSet("link"); o.LinkSet && o.Link != "" {
		if problem := weblink.Problem(o.Link); problem != "" {
			return cmdutil.UsageErrorf("--link %s %s", termtext.Escape(o.Link), problem)
		}
	}
	o.Quiet = isSet("quiet")
	return checkWaitFlags(o.Timeout, isSet)
}

func errNoCommand(usage string) error {
	return cmdutil.UsageErrorf("missing command: lockctl %s -- CMD", usage)
}

// addAttemptFlags adds --finish and --max-run. each names one execution of the command: "run" or "attempt".
func addAttemptFlags(flags *pflag.FlagSet, o *runner.AttemptOptions, each string) {
	flags.DurationVar(&o.Finish, "finish", 0, fmt.Sprintf("`DURATION`: on a shutdown signal, give the current %s this long to finish\n"+
		"(default: forward the signal to the command immediately)", each))
	flags.DurationVar(&o.MaxRun, "max-run", 0, fmt.Sprintf("`DURATION`: time limit for each %s; "+
		"a command that exceeds it is terminated and counts as failed", each))
}

func checkAttemptFlags(o runner.AttemptOptions, isSet func(flag string) bool) error {
	switch {
	case isSet("finish") && o.Finish <= 0:
		return cmdutil.UsageErrorf("--finish must be positive, not %v", o.Finish)
	case isSet("max-run") && o.MaxRun <= 0:
		return cmdutil.UsageErrorf("--max-run must be positive, not %v", o.MaxRun)
	}
	return nil
}
