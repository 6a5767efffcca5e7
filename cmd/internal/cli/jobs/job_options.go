package jobs

import (
	"strings"
	"time"
	_ "time/tzdata" // so that time zones work on a system without a time zone database

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/input/cronexpr"
	"github.com/lockctl/lockctl/job"
)

const ttlHelp = "`DURATION` after which another process takes over if this one crashes"

// jobOptions are the flags and arguments of job.
type jobOptions struct {
	runner.Options
	runner.AttemptOptions
	state       bool
	reset       bool
	location    string
	missed      string
	atLeastOnce bool
	job         job.Options
}

func (o *jobOptions) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.DurationVar(&o.job.Every, "every", 0, "`DURATION`: interval between ticks; ticks are aligned to the Unix epoch")
	flags.StringVar(&o.job.Cron, "cron", "", "cron `EXPRESSION`: minute, hour, day, month and weekday, with an optional leading seconds field")
	flags.StringVar(&o.location, "location", "", "time `ZONE` for --cron, such as Europe/Berlin (default: UTC, regardless of TZ)")
	flags.DurationVar(&o.job.MinHold, "min-hold", 0, "minimum `DURATION` to hold the job's lock after each run starts")
	flags.BoolVar(&o.state, "state", false, "show the last tick, the next tick and the current holder")
	flags.BoolVar(&o.reset, "reset", false, "clear the job's stored state and resume from the next tick")
	o.addPolicyFlags(flags)
	o.addTuningFlags(flags)
	cmdline.AddRunFlags(flags, &o.Options, ttlHelp)
	help.MarkAdvanced(flags, "attempts", "grace", "max-missed", "min-hold", "retry-pause", "rotate", "reset")
}

// addPolicyFlags adds the flags that job and cron share. A comment in a crontab can also set them.
func (o *jobOptions) addPolicyFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&o.atLeastOnce, "at-least-once", false, "retry a tick if the command fails or the process crashes (default: at most once)")
	flags.StringVar(&o.missed, "missed", "", "`POLICY` for missed ticks: late (run the latest after an outage), skip, once (one run for all\n"+
		"of them, also after a pause or a long run) or each (one run per tick) (default: late, or skip with --grace)")
	cmdline.AddAttemptFlags(flags, &o.AttemptOptions, "run")
}

// addTuningFlags adds the other flags of job that a comment in a crontab can set.
func (o *jobOptions) addTuningFlags(flags *pflag.FlagSet) {
	flags.IntVar(&o.job.MaxAttempts, "attempts", 0, "maximum `NUMBER` of attempts per tick, with --at-least-once (default: 3)")
	flags.DurationVar(&o.job.RetryPause, "retry-pause", 0, "`DURATION`: delay before a retry, with --at-least-once (default: 10s)")
	flags.IntVar(&o.job.MaxMissed, "max-missed", 0, "maximum `NUMBER` of missed ticks to run, with --missed each (default: 10)")
	flags.DurationVar(&o.job.Grace, "grace", 0, "`DURATION` after which a late tick is skipped; implies --missed skip (default: 1m)")
	flags.BoolVar(&o.job.Rotate, "rotate", false, "pass the job to the next waiter after each tick")
}

// parse stores and validates the arguments and flags. The arguments from index dash onward followed "--".
func (o *jobOptions) parse(args []string, dash int, isSet func(flag string) bool) error {
	args, dash = cmdline.NormalizeDash(args, dash)
	if o.state || o.reset {
		return o.parseStateOrReset(args, dash, isSet)
	}
	if err := cmdline.ParseRunArgs(&o.Options, "job NAME --every 1h", "job", args, dash, isSet); err != nil {
		return err
	}
	switch {
	case len(o.Command) == 0:
		return cmdline.NoCommandError("job NAME --every 1h")
	case isSet("every") && isSet("cron"):
		return cmdutil.UsageErrorf("--every and --cron are mutually exclusive")
	case !isSet("every") && !isSet("cron"):
		return cmdutil.UsageErrorf("--every or --cron is required")
	case isSet("cron") && o.job.Cron == "":
		return cmdutil.UsageErrorf("--cron must not be empty")
	case o.location != "" && o.job.Cron == "":
		return cmdutil.UsageErrorf("--location requires --cron")
	}
	return o.buildJobOptions(isSet)
}

// parseStateOrReset stores the name for --state or --reset, and rejects the arguments and flags for running a job.
func (o *jobOptions) parseStateOrReset(args []string, dash int, isSet func(flag string) bool) error {
	o.Name = args[0]
	mode := "--state"
	if o.reset {
		mode = "--reset"
	}
	if o.state && o.reset {
		return cmdutil.UsageErrorf("--state and --reset are mutually exclusive")
	}
	for _, flag := range []string{"every", "cron", "location", "at-least-once", "attempts", "retry-pause", "missed",
		"max-missed", "grace", "min-hold", "rotate", "finish", "max-run", "ttl", "label", "link", "all-processes", "allow-unkillable",
		"signal-command-only"} {
		if isSet(flag) {
			return cmdutil.UsageErrorf("%s and --%s are mutually exclusive", mode, flag)
		}
	}
	if dash >= 0 || len(args) > 1 {
		return cmdutil.UsageErrorf("%s does not take a command", mode)
	}
	return nil
}

// buildJobOptions validates the remaining flags and fills in o.job.
func (o *jobOptions) buildJobOptions(isSet func(flag string) bool) error {
	if err := cmdline.CheckAttemptFlags(o.AttemptOptions, isSet); err != nil {
		return err
	}
	policies := map[string]job.Missed{"late": job.RunLate, "skip": job.SkipMissed, "once": job.RunOnce, "each": job.RunEach}
	o.job.Missed = policies[o.missed]
	if o.job.Missed == 0 && (o.missed != "" || isSet("missed")) {
		return cmdutil.UsageErrorf("--missed must be late, skip, once or each, not %q", o.missed)
	}
	if o.atLeastOnce {
		o.job.Delivery = job.AtLeastOnce
	}
	for _, check := range []struct {
		flag  string
		value int64
		needs string // the flag that this flag requires
		has   bool   // whether that requirement is met
	}{
		{"every", int64(o.job.Every), "", true},
		{"attempts", int64(o.job.MaxAttempts), "--at-least-once", o.atLeastOnce},
		{"retry-pause", int64(o.job.RetryPause), "--at-least-once", o.atLeastOnce},
		{"max-missed", int64(o.job.MaxMissed), "--missed each", o.job.Missed == job.RunEach},
		{"grace", int64(o.job.Grace), "--missed skip", o.job.Missed == job.SkipMissed || o.missed == ""},
		{"min-hold", int64(o.job.MinHold), "", true},
	} {
		switch {
		case !isSet(check.flag):
		case !check.has:
			return cmdutil.UsageErrorf("--%s requires %s", check.flag, check.needs)
		case check.value <= 0:
			return cmdutil.UsageErrorf("--%s must be positive", check.flag)
		}
	}
	if o.location != "" {
		loc, err := time.LoadLocation(o.location)
		switch {
		case strings.ContainsAny(o.location, cronexpr.Quotes):
			return cmdutil.UsageErrorf("--location: remove the quotes from %s, which are part of the value", o.location)
		case err != nil:
			return cmdutil.UsageErrorf("--location: %v", err)
		}
		o.job.Location = loc
	}
	return cmdutil.FlagError(o.job.Validate(), map[string]string{
		"Options.Every": "--every", "Options.Cron": "--cron", "Options.Location": "--location",
		"Options.MaxAttempts": "--attempts", "Options.MaxMissed": "--max-missed",
	})
}
