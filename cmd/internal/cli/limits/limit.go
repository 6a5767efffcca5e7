// Package limits defines the limit commands.
package limits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// NewLimitCommand returns "lockctl limit".
func NewLimitCommand(env *cmdutil.Env) *cobra.Command {
	cmd := cmdline.NewParentCommand("limit", "Manage and use distributed rate limits",
		`Manage rate limiters that are shared by all processes on all machines. A limiter grants rate-limit
tokens at a fixed rate. Its burst is the number of tokens that can accumulate and be taken at once.
Scripts use "limit take" or "limit run", and Go programs use the ratelimit package.

For example, a rate of 5/m with a burst of 5 allows five requests at once, and then one every 12
seconds. The default burst is one second's worth of tokens, and at least 1, so 5/m alone allows one
request every 12 seconds. The exception is "limit take", which uses the window policy if you omit --burst and specify the rate
over a period longer than one second, as in 5/m or 120/m. With that policy, 5/m allows up to five requests in any minute, even if they
all arrive at once.`,
		newLimitSetCommand(env), newLimitShowCommand(env), newLimitLsCommand(env), newLimitTakeCommand(env), newLimitRunCommand(env), newLimitRmCommand(env),
		newLimitPruneCommand(env))
	cmd.Aliases = []string{"ratelimit"}
	return cmd
}

func newLimitSetCommand(env *cmdutil.Env) *cobra.Command {
	o := limitOptions{}
	var reason string
	cmd := &cobra.Command{
		Use:   "set NAME [--rate RATE] [--burst TOKENS]",
		Short: "Create a limiter or change its settings",
		Long: `Create a limiter or change its settings. Running processes apply the change within a second.

Settings that you omit keep their current values. Only a burst that equals its default, one second's
worth of tokens, follows a change of --rate.

To override the limit for one key, use NAME/KEY as the name. The override starts from the settings of
limiter NAME, and no longer follows them.

With --shadow, every request is admitted without waiting, and "limit show" counts those that would
have been rejected. --shadow=false enforces the limit. A key with an override keeps its own setting.`,
		Example: `  lockctl limit set api --rate 100/s --burst 20
  lockctl limit set api --rate 200/s
  lockctl limit set api --rate 50/s --shadow
  lockctl limit set sms --rate 17/30s --policy window`,
		Args: cmdline.NameArgs(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if !o.isSet(limitFlags...) && !o.isSet("shadow") {
				return cmdutil.UsageErrorf("specify at least one setting, such as --rate; see %s --help", cmd.CommandPath())
			}
			if o.isSet("rate") {
				_, err = o.apply(ratelimit.Config{})
			}
			return err
		},
		RunE: cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			before, s, err := cmdrun.NewOperator(env, c).SetLimit(ctx, args[0], func(before ratelimit.State) (ratelimit.Config, error) {
				if before.Config == (ratelimit.Config{}) && !o.isSet("rate") {
					return before.Config, cmdutil.UsageErrorf("limiter %q does not exist; specify --rate to create it", args[0])
				}
				return o.apply(before.Config)
			}, reason)
			if err != nil {
				return err
			}
			o.explainChange(env, args[0], before, s.Config)
			if before.Config.Shadow && !s.Config.Shadow && before.Parent == "" {
				logShadowOverrides(ctx, env, c.Recipes, args[0])
			}
			return output.WriteIfJSON(env, output.NewLimiterJSON(output.NewHeader(c, args[0]), s))
		}),
	}
	o.addFlags(cmd.Flags(), "", "bucket")
	cmd.Flags().BoolVar(&o.shadow, "shadow", false, "admit every request, and count those that the limit would reject")
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	return cmd
}

// explainChange logs the effects of "limit set" that its flags do not show.
func (o *limitOptions) explainChange(env *cmdutil.Env, name string, before ratelimit.State, after ratelimit.Config) {
	switch {
	case before.Parent != "" && !before.Own:
		env.Logf("limiter %q now has its own limit (%s) and will not follow changes to limiter %q", name, operate.Allows(after), before.Parent)
	case after.Shadow && !o.isSet("shadow"):
		env.Logf("limiter %q is still in shadow mode; enforce the limit with --shadow=false", name)
	}
	switch old := before.Config; {
	case after.Policy != ratelimit.Bucket || o.isSet("burst"):
	case after.Burst < old.Burst:
		env.Logf("limiter %q: the burst was reduced from %d to %d; add --burst %d to keep the previous burst", name, old.Burst, after.Burst, old.Burst)
	case after.Rate != old.Rate && after.Burst != (ratelimit.Config{Rate: after.Rate}).Limit():
		env.Logf("limiter %q: the burst remains %d; change it with --burst", name, after.Burst)
	}
}

// logShadowOverrides reports the overrides that remain in shadow mode, now that their limiter is enforced.
func logShadowOverrides(ctx context.Context, env *cmdutil.Env, client *recipes.Client, name string) {
	keys, err := client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: name + "/"})
	if err != nil {
		env.Logf("limiter %q is enforced, but could not be checked for overrides in shadow mode: %v", name, err)
		return
	}
	keys = slices.DeleteFunc(keys, func(o recipes.Object) bool {
		s, _ := ratelimit.StateOf(o) // a malformed state has no settings
		return !s.Own || !s.Config.Shadow
	})
	if len(keys) > 0 {
		env.Logf("overrides that remain in shadow mode: %d, such as %q; \"lockctl limit ls\" lists them", len(keys), keys[0].Name)
	}
}

func newLimitShowCommand(env *cmdutil.Env) *cobra.Command {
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
		Args: cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithReader(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			s, err := inspectLimiter(ctx, c.Recipes, args[0])
			switch {
			case err != nil:
				return err
			case !s.Set:
				return noStateError(args[0], s)
			case env.JSON():
				return output.WriteJSON(env, output.NewLimiterJSON(output.NewHeader(c, args[0]), s))
			}
			return output.WriteLimiter(env.Stdout, args[0], s)
		}),
	}
}

// inspectLimiter returns a limiter's state, including its most frequently rejected keys.
func inspectLimiter(ctx context.Context, client *recipes.Client, name string) (ratelimit.State, error) {
	s, err := operate.InspectLimit(ctx, client, name) // also reports an invalid name or malformed data
	if err != nil || !s.Set {
		return s, err
	}
	s.Refused, err = ratelimit.TopRefused(ctx, client, name)
	return s, err
}

// noStateError returns the error for a name without stored state. For a key of an existing limiter, it does not suggest
// setting a limit, because the key would then stop following the limiter's settings.
func noStateError(name string, s ratelimit.State) error {
	if s.Parent == "" {
		return unsetLimitError(name)
	}
	return cmdutil.Errorf(cmdutil.ExitNotAcquired, "limiter %q: key %q has no stored state, so all of its tokens are available (%s)",
		s.Parent, name[len(s.Parent)+1:], operate.Allows(s.Config))
}

func unsetLimitError(name string) error {
	return cmdutil.Errorf(cmdutil.ExitNotAcquired, "limiter %q: %w; set one with \"lockctl limit set\"", name, ratelimit.ErrUnset)
}

func newLimitLsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List limiters",
		Example: `  lockctl limit ls
  lockctl limit ls api/ -o json`,
		Args: cmdline.NameArgs(0, 1),
		RunE: cmdrun.WithReader(env, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, args []string) error {
			filter := recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: cmdline.OptionalArg(args)}
			objects, err := c.Recipes.Objects(ctx, filter)
			if err != nil {
				return err
			}
			limiters, err := decodeLimiters(ctx, env, c.Recipes, objects)
			if err != nil {
				return err
			}
			return output.WriteLimiters(env, c, limiters)
		}),
	}
}

// decodeLimiters returns the states of limiters, and logs those that are malformed. A key stores the settings of its last use, so
// one that inherits them is given its limiter's.
func decodeLimiters(ctx context.Context, env *cmdutil.Env, client *recipes.Client, objects []recipes.Object) ([]output.Limiter, error) {
	var limiters []output.Limiter
	configs := map[string]ratelimit.Config{}
	for _, o := range objects {
		s, err := ratelimit.StateOf(o)
		if err != nil {
			env.Logf("%v", err)
			continue
		}
		if s.Parent != "" && !s.Own {
			if _, known := configs[s.Parent]; !known {
				parent, err := ratelimit.Inspect(ctx, client, s.Parent)
				if err != nil && !errors.Is(err, recipes.ErrInvalid) && !errors.Is(err, recipes.ErrConflict) {
					return nil, err
				}
				configs[s.Parent] = parent.Config // zero if the limiter is gone or malformed
			}
			s.Config = cmp.Or(configs[s.Parent], s.Config)
		}
		limiters = append(limiters, output.Limiter{Name: o.Name, State: s})
	}
	return limiters, nil
}

func newLimitRmCommand(env *cmdutil.Env) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "rm NAME",
		Short: "Remove a limiter",
		Long: `Remove a limiter's settings and token leases. A program that still uses the limiter and specifies a
limit recreates it with a full burst. Removing a limiter that does not exist is not an error.`,
		Example: `  lockctl limit rm api/ann`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithConn(env, backend.ShortTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			operator := cmdrun.NewOperatorFor(ctx, env, c, recipes.KindLimiter, args[0])
			if err := ratelimit.Remove(ctx, c.Recipes, args[0]); err != nil {
				return err
			}
			operator.Note(ctx, recipes.Act{Do: recipes.ActRemove, Kind: recipes.KindLimiter, Name: args[0], Reason: reason})
			return nil
		}),
	}
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	return cmd
}

func newLimitPruneCommand(env *cmdutil.Env) *cobra.Command {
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
		Args: cmdline.NameArgs(1, 1),
		PreRunE: func(*cobra.Command, []string) error {
			switch {
			case unused < 0:
				return cmdutil.UsageErrorf("--unused must not be negative")
			case timeout <= 0:
				return cmdutil.UsageErrorf("--timeout must be positive, not %v", timeout)
			}
			return nil
		},
		RunE: cmdrun.WithConn(env, backend.NoTimeout, func(ctx context.Context, c *backend.Conn, args []string) error {
			removed, err := cmdutil.Wait(ctx, timeout, fmt.Sprintf("limiter %q", args[0]), func(ctx context.Context) (int, error) {
				return ratelimit.Prune(ctx, c.Recipes, args[0], unused)
			})
			if err != nil {
				return err
			}
			return cmdrun.WriteResult(env, strconv.Itoa(removed), pruneJSON{output.NewHeader(c, args[0]), removed})
		}),
	}
	cmd.Flags().DurationVar(&unused, "unused", time.Hour, "remove only keys that have been idle for at least this `DURATION`")
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "stop after this `DURATION`")
	return cmd
}

// pruneJSON is the JSON output of "lockctl limit prune".
type pruneJSON struct {
	output.Header
	Removed int `json:"removed"` // the number of keys that were removed
}
