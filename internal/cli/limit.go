package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) limitCommand() *cobra.Command {
	cmd := parentCommand("limit", "Manage and use distributed rate limits",
		`Manage rate limiters that are shared by all processes on all machines. A limiter grants rate-limit
tokens at a fixed rate. Its burst is the number of tokens that can accumulate and be taken at once.
Scripts use "limit take" or "limit run", and Go programs use the ratelimit package.

For example, a rate of 5/m with a burst of 5 allows five requests at once, and then one every 12
seconds. The default burst is one second's worth of tokens, and at least 1, so 5/m alone allows one
request every 12 seconds. The exception is "limit take", which uses the window policy if you omit --burst and specify the rate
over a period longer than one second, as in 5/m or 120/m. With that policy, 5/m allows up to five requests in any minute, even if they
all arrive at once.`,
		a.limitSetCommand(), a.limitShowCommand(), a.limitListCommand(), a.limitTakeCommand(), a.limitRunCommand(), a.limitRemoveCommand(),
		a.limitPruneCommand())
	cmd.Aliases = []string{"ratelimit"}
	return cmd
}

// limitOptions are the flags that say what a limiter allows.
type limitOptions struct {
	rate    string
	burst   int64
	slack   int64
	policy  string
	mode    string
	period  time.Duration
	changed func(flag string) bool // it is given
}

// limitFlags are the flags of limitOptions.
var limitFlags = []string{"rate", "burst", "slack", "policy", "mode", "period"}

// flags adds the flags. rateNote is appended to the help of --rate, and policy describes the default of --policy.
func (o *limitOptions) flags(flags *pflag.FlagSet, rateNote, policy string) {
	flags.StringVar(&o.rate, "rate", "", "`RATE` such as 100/s, 5/10m or 1000/h"+rateNote)
	flags.Int64Var(&o.burst, "burst", 0, "number of `TOKENS` that can accumulate and be taken at once\n"+
		"(default: one second's worth, and at least 1, with the bucket policy)")
	flags.Int64Var(&o.slack, "slack", 0, "number of `TOKENS` by which the limit may be exceeded, in exchange for fewer backend writes (default: 0)")
	flags.StringVar(&o.policy, "policy", "", "rate-limiting `POLICY`: bucket (token bucket) or window (sliding window)\n(default: "+policy+")")
	flags.StringVar(&o.mode, "mode", "", "`MODE` in which Go programs use the limiter: leased (processes lease tokens in batches) or exact (one backend write per admitted request)\n"+
		"(default: leased)")
	flags.DurationVar(&o.period, "period", 0, "in leased mode, the `DURATION` that each batch of tokens covers (default: 1s)")
	o.changed = flags.Changed
	rare(flags, "slack", "policy", "mode", "period")
}

// given reports whether any of the flags is.
func (o *limitOptions) given(flags ...string) bool { return slices.ContainsFunc(flags, o.changed) }

// change makes a configuration of another and the flags that are given.
func (o *limitOptions) change(c ratelimit.Config) (ratelimit.Config, error) {
	if o.given("rate") {
		rate, err := ratelimit.ParseRate(o.rate)
		if err != nil {
			return c, limitFlag(err)
		}
		if c.Rate != rate && !o.given("burst") {
			c.Burst = 0
		}
		c.Rate = rate
	}
	if o.given("policy") {
		c.Policy = ratelimit.Policy(o.policy)
		if c.Policy == ratelimit.Window && !o.given("burst") {
			c.Burst = 0
		}
	}
	for flag, set := range map[string]func(){
		"burst": func() { c.Burst = o.burst }, "slack": func() { c.Slack = o.slack },
		"mode": func() { c.Mode = ratelimit.Mode(o.mode) }, "period": func() { c.Period = o.period },
	} {
		if o.given(flag) {
			set()
		}
	}
	switch {
	case o.given("burst") && o.burst < 1:
		return c, usageError("--burst must be at least 1, not %d", o.burst)
	case o.given("burst") && c.Policy == ratelimit.Window:
		return c, usageError("--burst requires --policy bucket; the window policy has no burst")
	case c.Rate == ratelimit.Rate{}:
		return c, usageError("--rate is required")
	}
	return c, limitFlag(c.Validate())
}

// limitFlag is an error of a configuration that names the flag.
func limitFlag(err error) error {
	return flagError(err, map[string]string{
		"rate": "--rate", "Config.Rate": "--rate", "Config.Burst": "--burst", "Config.Slack": "--slack", "Config.Policy": "--policy",
		"Config.Mode": "--mode", "Config.Period": "--period",
	})
}

func (a *app) limitSetCommand() *cobra.Command {
	o := limitOptions{}
	var reason string
	cmd := &cobra.Command{
		Use:   "set NAME [--rate RATE] [--burst TOKENS]",
		Short: "Create a limiter or change its settings",
		Long: `Create a limiter or change its settings. Running processes apply the change within a second.

Settings that you omit keep their current values, except that changing --rate without --burst
resets the burst to one second's worth of tokens.

To override the limit for one key, use NAME/KEY as the name. A key follows the settings of limiter NAME
until you override them. If you set --rate for a key that has no
override and has not been used recently, omitted settings take the defaults
listed below, not the values of limiter NAME.`,
		Example: `  lockctl limit set api --rate 100/s --burst 20
  lockctl limit set api --rate 200/s
  lockctl limit set sms --rate 17/30s --policy window`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if !o.given(limitFlags...) {
				return usageError("specify at least one setting, such as --rate; see %s --help", cmd.CommandPath())
			}
			if o.given("rate") {
				if _, err := o.change(ratelimit.Config{}); err != nil {
					return err
				}
			}
			ctx, c, err := a.connect(cmd.Context(), briefly)
			if err != nil {
				return err
			}
			defer c.close(&err)
			inherited := ""
			before, s, err := a.operator(c).SetLimit(ctx, args[0], func(before ratelimit.State) (ratelimit.Config, error) {
				if before.Set || o.given("rate") {
					return o.change(before.Config)
				}
				// An unused key has no stored state, but it does have a limit: that of its limiter.
				parent, config, err := parentLimiter(ctx, c.client, args[0])
				switch {
				case err != nil:
					return config, err
				case parent == "":
					return config, usageError("limiter %q does not exist; specify --rate to create it", args[0])
				}
				inherited = parent
				return o.change(config)
			}, reason)
			if err != nil {
				return err
			}
			if inherited != "" {
				a.say("limiter %q now has its own limit (%s) and will not follow changes to limiter %q", args[0], operate.Allows(s.Config), inherited)
			}
			if was, is := before.Config.Burst, s.Config.Burst; is < was && s.Config.Policy == ratelimit.Bucket && !o.given("burst") {
				a.say("limiter %q: the burst was reduced from %d to %d; add --burst %d to keep the previous burst", args[0], was, is, was)
			}
			return a.writeIfJSON(newLimiterJSON(newNamed(c.backend, c.client, args[0]), s))
		},
	}
	o.flags(cmd.Flags(), "", "bucket")
	reasonFlag(cmd.Flags(), &reason)
	return cmd
}

func (a *app) limitShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show NAME",
		Short: "Show a limiter's settings, token leases and rejected keys",
		Long: `Show a limiter's settings, the tokens that were available at its last update, the tokens leased to each
process, and a list of the most frequently rejected keys. In that list,
RECENT is the number of tokens denied in the last five to ten minutes, and TOTAL is the number denied since
the key was added to the list.

To show one key, use NAME/KEY as the name. A key with no stored state has all of its tokens available.

Exits with code 75 if the limiter or key has no stored state.`,
		Example: `  lockctl limit show api
  lockctl limit show logins/ann`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), briefly)
			if err != nil {
				return err
			}
			defer c.close(&err)
			s, err := lookAtLimiter(ctx, c.client, args[0])
			switch {
			case err != nil:
				return err
			case !s.Set:
				return unusedKey(ctx, c.client, args[0])
			case a.json():
				return a.writeJSON(newLimiterJSON(newNamed(c.backend, c.client, args[0]), s))
			}
			return writeLimiter(a.Stdout, args[0], s)
		},
	}
}

// lookAtLimiter is ratelimit.Inspect with what the limiter has refused.
func lookAtLimiter(ctx context.Context, client *recipes.Client, name string) (ratelimit.State, error) {
	s, err := ratelimit.Inspect(ctx, client, name) // which says what is wrong with the name, or with what is stored
	if err != nil || !s.Set {
		return s, err
	}
	s.Refused, err = ratelimit.TopRefused(ctx, client, name)
	return s, err
}

// parentLimiter returns the name and configuration of the limiter that name would be a key of: the longest stored prefix
// of name that ends before a slash. The returned name is empty if there is no such limiter.
func parentLimiter(ctx context.Context, client *recipes.Client, name string) (string, ratelimit.Config, error) {
	for at := strings.LastIndex(name, "/"); at > 0; at = strings.LastIndex(name[:at], "/") {
		switch s, err := ratelimit.Inspect(ctx, client, name[:at]); {
		case errors.Is(err, recipes.ErrInvalid), errors.Is(err, recipes.ErrConflict), errors.Is(err, recipes.ErrDenied):
			// This prefix is not a limiter that the caller can use.
		case err != nil:
			return "", ratelimit.Config{}, err
		case s.Set:
			return name[:at], s.Config, nil
		}
	}
	return "", ratelimit.Config{}, nil
}

// unusedKey is the error where nothing is stored. If the name is that of a limiter and a key, the key
// has all its tokens, and setting a limit would have it follow the limiter no more.
func unusedKey(ctx context.Context, client *recipes.Client, name string) error {
	parent, config, err := parentLimiter(ctx, client, name)
	switch {
	case err != nil:
		return err
	case parent == "":
		return unsetLimit(name)
	}
	return &exit{exitNotAcquired, fmt.Errorf("limiter %q: key %q has no stored state, so all of its tokens are available (%s)",
		parent, name[len(parent)+1:], operate.Allows(config))}
}

func unsetLimit(name string) error {
	return &exit{exitNotAcquired, fmt.Errorf("limiter %q: %w; set one with \"lockctl limit set\"", name, ratelimit.ErrUnset)}
}

func (a *app) limitListCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List limiters",
		Example: `  lockctl limit ls
  lockctl limit ls api/ -o json`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), whileAnswering)
			if err != nil {
				return err
			}
			defer c.close(&err)
			filter := recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: argument(args)}
			objects, err := c.client.Objects(ctx, filter)
			if err != nil {
				return err
			}
			return a.writeLimiters(c.backend, c.client, objects)
		},
	}
}

func (a *app) limitRemoveCommand() *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "rm NAME",
		Short: "Remove a limiter",
		Long: `Remove a limiter's settings and token leases. A program that still uses the limiter and specifies a
limit recreates it with a full burst. Removing a limiter that does not exist is not an error.`,
		Example: `  lockctl limit rm api/ann`,
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ctx, c, err := a.connect(cmd.Context(), briefly)
			if err != nil {
				return err
			}
			defer c.close(&err)
			operator := a.operatorFor(ctx, c, recipes.KindLimiter, args[0])
			if err := ratelimit.Remove(ctx, c.client, args[0]); err != nil {
				return err
			}
			operator.Note(ctx, recipes.Act{Do: recipes.ActRemove, Kind: recipes.KindLimiter, Name: args[0], Reason: reason})
			return nil
		},
	}
	reasonFlag(cmd.Flags(), &reason)
	return cmd
}

func (a *app) limitPruneCommand() *cobra.Command {
	var unused, timeout time.Duration
	cmd := &cobra.Command{
		Use:   "prune NAME",
		Short: "Remove the stored state of idle keys",
		Long: `Remove the stored state of a limiter's idle keys, and print the number of keys removed. A key is idle
once its budget has been full for the duration set by --unused. Idle time is measured with wall clocks, so the
clock skew between machines must be less than --unused. Keys that have their own limit are kept.

Go programs remove their idle keys automatically. Pruning is needed for keys left behind by programs
that crashed or exited, and by "limit take" and "limit run" with --key.

Exits with code 75 if pruning does not finish within --timeout. Run the command again to continue.`,
		Example: `  lockctl limit prune api
  lockctl job prune-api --every 1h -- lockctl limit prune api`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case unused < 0:
				return usageError("--unused must not be negative")
			case timeout <= 0:
				return usageError("--timeout must be positive, not %v", timeout)
			}
			return a.limitPrune(cmd.Context(), args[0], unused, timeout)
		},
	}
	cmd.Flags().DurationVar(&unused, "unused", time.Hour, "remove only keys that have been idle for at least this `DURATION`")
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "stop after this `DURATION`")
	return cmd
}

func (a *app) limitPrune(ctx context.Context, name string, unused, timeout time.Duration) (err error) {
	ctx, c, err := a.connect(ctx, untilSignal)
	if err != nil {
		return err
	}
	defer c.close(&err)
	removed, err := within(ctx, timeout, fmt.Sprintf("limiter %q", name), func(ctx context.Context) (int, error) {
		return ratelimit.Prune(ctx, c.client, name, unused)
	})
	switch {
	case err != nil:
		return err
	case a.json():
		return a.writeJSON(prunedJSON{newNamed(c.backend, c.client, name), removed})
	}
	return a.writePlain(strconv.Itoa(removed))
}

// prunedJSON is what limit prune writes.
type prunedJSON struct {
	namedJSON
	Removed int `json:"removed"`
}

func (a *app) limitTakeCommand() *cobra.Command {
	o := limitUse{}
	cmd := &cobra.Command{
		Use:   "take NAME",
		Short: "Take rate-limit tokens without waiting",
		Long: `Take rate-limit tokens from a limiter in a single backend write, or fail immediately if not enough are
available. With --key, take them from that key's separate budget.

` + limitCreateHelp + `

If the rate's interval is longer than a second and you omit --burst and --policy, a new limiter uses the
window policy: --rate 5/m allows at most five tokens in any minute. Adding --burst 5 selects the bucket
policy, which allows five at once and then one every 12 seconds.

Exit codes:
   0  the tokens were taken
  64  invalid input, or more tokens requested than the limit can ever grant
  75  not enough tokens are available, or the limiter does not exist`,
		Example: `  lockctl limit take api && curl https://api.example.org/
  lockctl limit take logins --key "$user" --rate 5/m --burst 5   # five at once, then five a minute
  lockctl limit take sms -n 3 --rate 17/30s --policy window      # never more than 17 in 30 seconds`,
		Args: arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := o.options()
			if err != nil {
				return err
			}
			if !o.limit.given("burst", "policy") && options.Config.Rate.Per > time.Second {
				// Who says "5/m" means five a minute, and not one every 12 seconds. A window never has more.
				options.Config.Policy = ratelimit.Window
			}
			return a.limitTake(cmd.Context(), args[0], o, options)
		},
	}
	o.flags(cmd.Flags(), "number of `TOKENS` to take", "window if the rate's interval is longer than 1s and --burst is omitted, otherwise bucket")
	quietFlag(cmd.Flags())
	return cmd
}

// limitCreateHelp is the paragraph that the help texts of limit take and limit run share.
const limitCreateHelp = `If the limiter does not exist, --rate creates it. Otherwise, the stored settings apply, and a warning is
printed to standard error if the flags differ from them.`

// limitUse are the flags that say what is taken, and of what.
type limitUse struct {
	tokens int64
	key    string
	limit  limitOptions
}

func (o *limitUse) flags(flags *pflag.FlagSet, number, policy string) {
	flags.Int64VarP(&o.tokens, "number", "n", 1, number)
	flags.StringVar(&o.key, "key", "", "use the separate budget of this `KEY`, such as a username")
	o.limit.flags(flags, "; creates the limiter if it does not exist", policy)
}

// options are those of a limiter that is made from the flags, if any is given.
func (o *limitUse) options() (*ratelimit.Options, error) {
	switch {
	case o.tokens < 1:
		return nil, usageError("--number must be at least 1, not %d", o.tokens)
	case o.limit.given("key") && o.key == "": // perhaps a variable that is not set
		return nil, usageError("--key is empty")
	case !o.limit.given(limitFlags...):
		return &ratelimit.Options{}, nil
	}
	config, err := o.limit.change(ratelimit.Config{})
	return &ratelimit.Options{Config: config}, err
}

func (a *app) limitTake(ctx context.Context, name string, o limitUse, options *ratelimit.Options) (err error) {
	ctx, c, err := a.connect(ctx, briefly)
	if err != nil {
		return err
	}
	defer c.close(&err)
	options.OnChange = a.tellStored(ctx, c.client, name, o.key, &o.limit)
	d, err := ratelimit.Take(ctx, c.client, name, o.key, o.tokens, options)
	switch {
	case errors.Is(err, ratelimit.ErrUnset):
		return unsetLimit(name)
	case err != nil:
		return err
	}
	if !d.OK {
		noteRefused(ctx, c.client, name, o)
	}
	name = ratelimit.KeyName(name, o.key)
	if err := a.writeIfJSON(newDecisionJSON(newNamed(c.backend, c.client, name), o.tokens, d)); err != nil || d.OK {
		return err
	}
	switch err := d.Err(); {
	case errors.Is(err, ratelimit.ErrTooMany):
		return tooManyTokens(name, o.tokens, err)
	case a.json():
		return &exit{code: exitNotAcquired}
	}
	return &exit{exitNotAcquired, contended{fmt.Errorf("limiter %q: %s requested, %d available; retry in %v (%s)",
		name, count(int(o.tokens), "token"), d.Remaining, d.RetryAfter.Round(time.Millisecond),
		operate.Allows(ratelimit.Config{Rate: d.Rate, Burst: d.Limit, Policy: d.Policy}))}}
}

// noteTimeout is how long a refusal may take longer for people to be shown it.
const noteTimeout = 250 * time.Millisecond

// noteRefused has people see whom the limiter refuses. That it can't be noted is no reason to fail.
func noteRefused(ctx context.Context, client *recipes.Client, name string, o limitUse) {
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	_ = ratelimit.NoteRefused(ctx, client, name, o.key, o.tokens)
}

// tooManyTokens says that no waiting helps, so that nobody tries again for ever.
func tooManyTokens(name string, n int64, err error) error {
	var invalid *recipes.InvalidError
	if !errors.As(err, &invalid) {
		return err
	}
	return usageError("limiter %q: --number %d %s", name, n, invalid.Problem)
}

func (a *app) limitRunCommand() *cobra.Command {
	o := limitRunOptions{}
	cmd := &cobra.Command{
		Use:   "run NAME [flags] -- CMD [ARGS...]",
		Short: "Wait for a rate-limit token, then run a command",
		Long: `Wait for a rate-limit token, then run a command. With --key, take the token from that key's separate
budget.

` + limitCreateHelp + `

The command receives the limiter's name in LOCKCTL_NAME. Signals are forwarded to the command and its
child processes.

lockctl exits with the command's exit code, 128+n if signal n killed it, or:
   64  invalid input, or more tokens requested than the limit can ever grant
   69  backend unavailable
   75  no token within --timeout, or the limiter does not exist
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl limit run api -- curl https://api.example.org/
  lockctl limit run emails --rate 100/m --burst 10 --timeout 30s -- ./send.sh`,
		Args: arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			if err := o.set("limit run NAME", "limiter", args, cmd.ArgsLenAtDash(), given); err != nil {
				return err
			}
			if len(o.command) == 0 {
				return errNoCommand("limit run NAME")
			}
			options, err := o.options()
			if err != nil {
				return err
			}
			return a.limitRun(cmd.Context(), o, options)
		},
	}
	flags := cmd.Flags()
	waitFlags(flags, &o.timeout)
	flags.StringVar(&o.label, "label", "", "descriptive `TEXT` to show next to the owner")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "log progress to standard error")
	o.limitUse.flags(flags, "number of `TOKENS` to take before running the command", "bucket")
	return cmd
}

// limitRunOptions are the flags and arguments of limit run.
type limitRunOptions struct {
	sessionOptions
	limitUse
}

// limitRun waits for the tokens, and runs the command.
func (a *app) limitRun(ctx context.Context, o limitRunOptions, options *ratelimit.Options) (err error) {
	o.holdsNothing = true
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{allRecipes: true})
	if err != nil {
		return err
	}
	defer s.close(&err)
	options.Timeout = answerTimeout
	options.OnChange = s.tellStored(ctx, s.client, o.name, o.key, &o.limit)
	waiting, stop := cancelOnSignal(ctx, s.signals)
	err = s.waitForTokens(waiting, o, options)
	stop()
	if err = cmp.Or(interruption(waiting), err); err != nil { // a signal can come with the tokens
		return err
	}
	_, err = s.run(lease{Lease: forever{}, env: []string{"LOCKCTL_NAME=" + ratelimit.KeyName(o.name, o.key)}})
	return err
}

func (s *session) waitForTokens(ctx context.Context, o limitRunOptions, options *ratelimit.Options) error {
	l, err := ratelimit.New(s.client, o.name, options)
	if err != nil {
		return err
	}
	_, err = within(ctx, o.timeout, fmt.Sprintf("limiter %q", ratelimit.KeyName(o.name, o.key)), func(ctx context.Context) (ratelimit.Decision, error) {
		return l.WaitN(ctx, o.key, o.tokens)
	})
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if closeErr := l.Close(closing); closeErr != nil {
		s.say("%v", closeErr)
	}
	switch {
	case errors.Is(err, ratelimit.ErrUnset):
		return unsetLimit(o.name)
	case errors.Is(err, ratelimit.ErrTooMany):
		return tooManyTokens(ratelimit.KeyName(o.name, o.key), o.tokens, err)
	}
	return err
}
