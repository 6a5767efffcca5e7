package limits

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/internal/text/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// limitOptions are the flags that configure a limiter.
type limitOptions struct {
	rate    string
	burst   int64
	slack   int64
	policy  string
	mode    string
	period  time.Duration
	shadow  bool                   // only for limit set
	changed func(flag string) bool // the flag set's Changed method
}

// limitFlags are the flags of limitOptions.
var limitFlags = []string{"rate", "burst", "slack", "policy", "mode", "period"}

// addFlags adds the flags. rateNote is appended to the help of --rate, and policy describes the default of --policy.
func (o *limitOptions) addFlags(flags *pflag.FlagSet, rateNote, policy string) {
	flags.StringVar(&o.rate, "rate", "", "`RATE` such as 100/s, 5/10m or 1000/h"+rateNote)
	flags.Int64Var(&o.burst, "burst", 0, "number of `TOKENS` that can accumulate and be taken at once\n"+
		"(default: one second's worth, and at least 1, with the bucket policy)")
	flags.Int64Var(&o.slack, "slack", 0, "number of `TOKENS` by which the limit may be exceeded, in exchange for fewer backend writes (default: 0)")
	flags.StringVar(&o.policy, "policy", "", "rate-limiting `POLICY`: bucket (token bucket) or window (sliding window)\n(default: "+policy+")")
	flags.StringVar(&o.mode, "mode", "", "`MODE` in which Go programs use the limiter: leased (processes lease tokens in batches) or exact (one backend write per admitted request)\n"+
		"(default: leased)")
	flags.DurationVar(&o.period, "period", 0, "in leased mode, the `DURATION` that each batch of tokens covers (default: 1s)")
	o.changed = flags.Changed
	help.MarkAdvanced(flags, "slack", "policy", "mode", "period")
}

// isSet reports whether any of the flags is set on the command line.
func (o *limitOptions) isSet(flags ...string) bool { return slices.ContainsFunc(flags, o.changed) }

// apply returns c with the flags applied, and validates the result.
func (o *limitOptions) apply(c ratelimit.Config) (ratelimit.Config, error) {
	if o.isSet("rate") {
		rate, err := ratelimit.ParseRate(o.rate)
		if err != nil {
			return c, limitFlagError(err)
		}
		c = c.WithRate(rate)
	}
	if o.isSet("policy") {
		c.Policy = ratelimit.Policy(o.policy)
		if c.Policy == ratelimit.Window && !o.isSet("burst") {
			c.Burst = 0
		}
	}
	for flag, set := range map[string]func(){
		"burst": func() { c.Burst = o.burst }, "slack": func() { c.Slack = o.slack },
		"mode": func() { c.Mode = ratelimit.Mode(o.mode) }, "period": func() { c.Period = o.period },
		"shadow": func() { c.Shadow = o.shadow },
	} {
		if o.isSet(flag) {
			set()
		}
	}
	switch {
	case o.isSet("burst") && o.burst < 1:
		return c, cmdutil.UsageErrorf("--burst must be at least 1, not %d", o.burst)
	case o.isSet("burst") && c.Policy == ratelimit.Window:
		return c, cmdutil.UsageErrorf("--burst requires --policy bucket; the window policy has no burst")
	case c.Rate == ratelimit.Rate{}:
		return c, cmdutil.UsageErrorf("--rate is required")
	}
	return c, limitFlagError(c.Validate())
}

// limitFlagError rewords a configuration error in terms of flags.
func limitFlagError(err error) error {
	return cmdutil.FlagError(err, map[string]string{
		"rate": "--rate", "Config.Rate": "--rate", "Config.Burst": "--burst", "Config.Slack": "--slack", "Config.Policy": "--policy",
		"Config.Mode": "--mode", "Config.Period": "--period",
	})
}

// keepDefaultPolicy selects the stored policy if the flags have the stored rate, and select none.
// "limit take" and "limit run" have different defaults, and must not keep replacing each other's.
func (o *limitOptions) keepDefaultPolicy(ctx context.Context, client *recipes.Client, name string, options *ratelimit.Options) {
	if o.isSet("burst", "policy") || options.Config.Rate.Per <= time.Second {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
	defer cancel()
	s, _ := ratelimit.Inspect(ctx, client, name) // the decision reports any error
	if s.Config.Rate == options.Config.Rate && (s.Config.Policy == ratelimit.Window || s.Config.Burst == options.Config.Limit()) {
		options.Config.Policy = s.Config.Policy
	}
}

// desired returns the configuration that "limit set" would store for these flags.
func (o *limitOptions) desired(stored ratelimit.Config) ratelimit.Config {
	if o.isSet("burst") && !o.isSet("policy") {
		stored.Policy = ratelimit.Bucket // the window policy has no burst
	}
	config, err := o.apply(stored)
	if err != nil {
		return stored // the flags were already validated, so a warning would not help
	}
	return config
}

// warnAboutStoredLimit returns a ratelimit.Options.OnChange callback that warns, once, if an operator's limit differs from
// the flags. For a key, it checks the key's own limit if there is one, and otherwise the limiter's.
func warnAboutStoredLimit(ctx context.Context, env *cmdutil.Env, client *recipes.Client, name, key string, o *limitOptions) func(string, ratelimit.Config) {
	warned := false
	return func(_ string, stored ratelimit.Config) {
		if warned || !o.isSet(limitFlags...) || o.desired(stored) == stored {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
		defer cancel()
		target := ratelimit.KeyName(name, key)
		s, err := ratelimit.Inspect(ctx, client, target)
		if key != "" && (err != nil || !s.Own) {
			target = name
			s, err = ratelimit.Inspect(ctx, client, name)
		}
		if err == nil && !s.Own { // the limiter follows the flags, or reports the process that objects
			return
		} else if err == nil {
			stored = s.Config
		}
		desired, text := o.desired(stored), operate.Allows(stored)
		if desired == stored {
			return
		}
		if text == operate.Allows(desired) {
			text += ", " + output.LimiterMode(stored)
		}
		warned = true
		env.Logf("limiter %q: using an operator's limit (%s), which differs from the flags; change it with: %s", target, text, limitSetInvocation(env, target, o, stored))
	}
}

// limitSetInvocation returns the command line that stores the limit that the flags specify.
func limitSetInvocation(env *cmdutil.Env, name string, o *limitOptions, stored ratelimit.Config) string {
	config := o.desired(stored)
	words := []string{"lockctl limit set"}
	suffix := ""
	if strings.HasPrefix(name, "-") {
		suffix = " -- " + termtext.ShellQuote(name)
	} else {
		words = append(words, termtext.ShellQuote(name))
	}
	for _, flag := range limitFlags {
		if o.isSet(flag) || flag == "policy" && config.Policy != stored.Policy {
			words = append(words, "--"+flag, map[string]string{
				"rate": config.Rate.String(), "burst": fmt.Sprint(config.Burst), "slack": fmt.Sprint(config.Slack),
				"policy": string(config.Policy), "mode": string(config.Mode), "period": config.Period.String(),
			}[flag])
		}
	}
	for _, url := range env.Backends { // URLs with a password were already rejected
		words = append(words, "--backend", termtext.ShellQuote(url))
	}
	for _, name := range env.Contexts {
		words = append(words, "--context", name)
	}
	return strings.Join(words, " ") + suffix
}
