package limits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

func newLimitTakeCommand(env *cmdutil.Env) *cobra.Command {
	o := tokenOptions{}
	cmd := &cobra.Command{
		Use:   "take NAME",
		Short: "Take rate-limit tokens without waiting",
		Long: `Take rate-limit tokens from a limiter in a single backend write, or fail immediately if not enough are
available. With --key, take them from that key's separate budget.

` + limitCreateHelp + `

If the rate's interval is longer than a second and you omit --burst and --policy, a new rate uses the
window policy: --rate 5/m allows at most five tokens in any minute. Adding --burst 5 selects the bucket
policy, which allows five at once and then one every 12 seconds.

Exit codes:
   0  the tokens were taken
  64  invalid input, or more tokens requested than the limit can ever grant
  75  not enough tokens are available, or the limiter does not exist`,
		Example: `  lockctl limit take api && curl https://api.example.org/
  lockctl limit take logins --key "$user" --rate 5/m --burst 5   # five at once, then five a minute
  lockctl limit take sms -n 3 --rate 17/30s --policy window      # never more than 17 in 30 seconds`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := o.options()
			if err != nil {
				return err
			}
			if !o.limit.isSet("burst", "policy") && options.Config.Rate.Per > time.Second {
				// Users expect "5/m" to allow five at once, not one every 12 seconds. A window allows that without
				// exceeding the rate.
				options.Config.Policy = ratelimit.Window
			}
			return runLimitTake(cmd.Context(), env, args[0], o, options)
		},
	}
	o.addFlags(cmd.Flags(), "number of `TOKENS` to take", "window if the rate's interval is longer than 1s and --burst is omitted, otherwise bucket")
	cmdline.AddQuietFlag(cmd.Flags())
	return cmd
}

// limitCreateHelp is the paragraph that the help texts of limit take and limit run share.
const limitCreateHelp = `--rate creates the limiter or changes its settings. They stay as they are, with a warning, if "lockctl limit set"
has stored them, or if a running process uses stricter ones. Without --rate, the stored settings apply.`

// tokenOptions are the flags that "limit take" and "limit run" share.
type tokenOptions struct {
	tokens int64
	key    string
	limit  limitOptions
}

func (o *tokenOptions) addFlags(flags *pflag.FlagSet, number, policy string) {
	flags.Int64VarP(&o.tokens, "number", "n", 1, number)
	flags.StringVar(&o.key, "key", "", "use the separate budget of this `KEY`, such as a username")
	o.limit.addFlags(flags, " (default: the stored settings)", policy)
}

// options validates the flags and returns the limiter options that they specify.
func (o *tokenOptions) options() (*ratelimit.Options, error) {
	switch {
	case o.tokens < 1:
		return nil, cmdutil.UsageErrorf("--number must be at least 1, not %d", o.tokens)
	case o.limit.isSet("key") && o.key == "": // probably an unset shell variable
		return nil, cmdutil.UsageErrorf("--key is empty")
	case !o.limit.isSet(limitFlags...):
		return &ratelimit.Options{}, nil
	}
	config, err := o.limit.apply(ratelimit.Config{})
	return &ratelimit.Options{Config: config}, err
}

func runLimitTake(ctx context.Context, env *cmdutil.Env, name string, o tokenOptions, options *ratelimit.Options) (err error) {
	ctx, c, err := backend.Connect(ctx, env, backend.ShortTimeout)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	o.limit.keepDefaultPolicy(ctx, c.Recipes, name, options)
	options.OnChange = warnAboutStoredLimit(ctx, env, c.Recipes, name, o.key, &o.limit)
	d, err := ratelimit.Take(ctx, c.Recipes, name, o.key, o.tokens, options)
	switch {
	case errors.Is(err, ratelimit.ErrUnset):
		return unsetLimitError(name)
	case err != nil:
		return err
	}
	if !d.OK {
		recordRejection(ctx, c.Recipes, name, o)
	}
	name = ratelimit.KeyName(name, o.key)
	if err := output.WriteIfJSON(env, newDecisionJSON(output.NewHeader(c, name), o.tokens, d)); err != nil || d.OK {
		return err
	}
	switch err := d.Err(); {
	case errors.Is(err, ratelimit.ErrTooMany):
		return tooManyTokensError(name, o.tokens, err)
	case env.JSON():
		return &cmdutil.ExitError{Code: cmdutil.ExitNotAcquired}
	}
	return cmdutil.Contendedf("limiter %q: %s requested, %d available; retry in %v (%s)",
		name, human.Count(int(o.tokens), "token"), d.Remaining, d.RetryAfter.Round(time.Millisecond),
		operate.Allows(ratelimit.Config{Rate: d.Rate, Burst: d.Limit, Policy: d.Policy}))
}

// decisionJSON is the JSON output of "lockctl limit take".
type decisionJSON struct {
	output.Header
	OK         bool    `json:"ok"`          // true if the request was admitted
	Tokens     int64   `json:"tokens"`      // the tokens requested
	Limit      int64   `json:"limit"`       // the maximum number of tokens that can be available at once
	Remaining  int64   `json:"remaining"`   // the tokens still available
	ResetAfter float64 `json:"reset_after"` // the seconds until all tokens are available again
	// RetryAfter is the number of seconds to wait before retrying. It is present only if the request was rejected and a
	// retry can succeed.
	RetryAfter float64 `json:"retry_after,omitempty"`
	// ShadowDenied is true if the request was admitted only because the limiter is in shadow mode.
	ShadowDenied bool `json:"shadow_denied,omitempty"`
}

func newDecisionJSON(header output.Header, n int64, d ratelimit.Decision) decisionJSON {
	out := decisionJSON{
		Header: header, OK: d.OK, Tokens: n, Limit: d.Limit, Remaining: d.Remaining, ResetAfter: d.ResetAfter.Seconds(), ShadowDenied: d.ShadowDenied,
	}
	if d.RetryAfter != ratelimit.Never {
		out.RetryAfter = d.RetryAfter.Seconds()
	}
	return out
}

// recordRejectionTimeout limits the delay that recordRejection adds to a rejected request.
const recordRejectionTimeout = 250 * time.Millisecond

// recordRejection adds the key to the limiter's list of rejected keys, on a best-effort basis.
func recordRejection(ctx context.Context, client *recipes.Client, name string, o tokenOptions) {
	ctx, cancel := context.WithTimeout(ctx, recordRejectionTimeout)
	defer cancel()
	if err := ratelimit.NoteRefused(ctx, client, name, o.key, o.tokens); errors.Is(err, recipes.ErrDenied) {
		client.Warn(ctx, fmt.Errorf("cannot record the rejected key: %w", err))
	}
}

// tooManyTokensError returns a usage error for a request that can never succeed, so that scripts do not retry it.
func tooManyTokensError(name string, n int64, err error) error {
	var invalid *recipes.InvalidError
	if !errors.As(err, &invalid) {
		return err
	}
	return cmdutil.UsageErrorf("limiter %q: --number %d %s", name, n, invalid.Problem)
}

func newLimitRunCommand(env *cmdutil.Env) *cobra.Command {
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
		Args: cmdline.NameArgs(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			isSet := cmd.Flags().Changed
			if err := cmdline.ParseRunArgs(&o.Options, "limit run NAME", "limiter", args, cmd.ArgsLenAtDash(), isSet); err != nil {
				return err
			}
			if len(o.Command) == 0 {
				return cmdline.NoCommandError("limit run NAME")
			}
			options, err := o.options()
			if err != nil {
				return err
			}
			return runLimitRun(cmd.Context(), env, o, options)
		},
	}
	flags := cmd.Flags()
	cmdline.AddWaitFlags(flags, &o.Timeout)
	flags.StringVar(&o.Label, "label", "", "descriptive `TEXT` to show next to the owner")
	flags.BoolVarP(&o.Verbose, "verbose", "v", false, "log progress to standard error")
	cmdline.AddSignalFlag(flags, &o.Options)
	o.addFlags(flags, "number of `TOKENS` to take before running the command", "bucket")
	return cmd
}

// limitRunOptions are the flags and arguments of limit run.
type limitRunOptions struct {
	runner.Options
	tokenOptions
}

// runLimitRun waits for the tokens, and runs the command.
func runLimitRun(ctx context.Context, env *cmdutil.Env, o limitRunOptions, options *ratelimit.Options) (err error) {
	o.HoldsNothing = true
	r, err := runner.Start(ctx, env, o.Options, backend.Recipes)
	if err != nil {
		return err
	}
	defer r.Close(&err)
	options.Timeout = r.Conn.Timeout()
	options.OnChange = warnAboutStoredLimit(ctx, r.Env, r.Conn.Recipes, o.Name, o.key, &o.limit)
	waiting, stop := interrupt.OnSignal(ctx, r.Signals)
	o.limit.keepDefaultPolicy(waiting, r.Conn.Recipes, o.Name, options)
	err = waitForTokens(waiting, r, o, options)
	stop()
	if err = cmp.Or(interrupt.Err(waiting), err); err != nil { // a signal can arrive together with the tokens
		return err
	}
	_, err = r.Run(runner.Lease{Lease: runner.Unlimited{}, Env: []string{"LOCKCTL_NAME=" + ratelimit.KeyName(o.Name, o.key)}})
	return err
}

func waitForTokens(ctx context.Context, r *runner.Runner, o limitRunOptions, options *ratelimit.Options) error {
	l, err := ratelimit.New(r.Conn.Recipes, o.Name, options)
	if err != nil {
		return err
	}
	what := fmt.Sprintf("limiter %q", ratelimit.KeyName(o.Name, o.key))
	_, err = cmdutil.Wait(ctx, o.Timeout, what, func(ctx context.Context) (ratelimit.Decision, error) {
		defer r.Conn.ReportLimiterRetries(func(message string) { r.Env.Logf("%s: %s", what, message) })()
		defer r.ReportLongWait(what)()
		return l.WaitN(ctx, o.key, o.tokens)
	})
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Conn.Timeout())
	defer cancel()
	if closeErr := l.Close(closing); closeErr != nil {
		r.Env.Logf("%v", closeErr)
	}
	switch {
	case errors.Is(err, ratelimit.ErrUnset):
		return unsetLimitError(o.Name)
	case errors.Is(err, ratelimit.ErrTooMany):
		return tooManyTokensError(ratelimit.KeyName(o.Name, o.key), o.tokens, err)
	}
	return err
}
