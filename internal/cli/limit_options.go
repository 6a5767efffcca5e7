package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/help"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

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
		return c, cmdutil.UsageErrorf("--burst must be at least 1, not %d", o.burst)
	case o.given("burst") && c.Policy == ratelimit.Window:
		return c, cmdutil.UsageErrorf("--burst requires --policy bucket; the window policy has no burst")
	case c.Rate == ratelimit.Rate{}:
		return c, cmdutil.UsageErrorf("--rate is required")
	}
	return c, limitFlag(c.Validate())
}

// limitFlag is an error of a configuration that names the flag.
func limitFlag(err error) error {
	return cmdutil.FlagError(err, map[string]string{
		"rate": "--rate", "Config.Rate": "--rate", "Config.Burst": "--burst", "Config.Slack": "--slack", "Config.Policy": "--policy",
		"Config.Mode": "--mode", "Config.Period": "--period",
	})
}

// What is stored of a limiter counts, also when the number in a script was changed since. Who runs
// the script is told so, and changes what is stored: if the command did, a script with the old
// number that runs elsewhere would change it back.

// wanted is what limit set would make of what is stored, with the flags that are given.
func (o *limitOptions) wanted(stored ratelimit.Config) ratelimit.Config {
	if o.given("burst") && !o.given("policy") {
		stored.Policy = ratelimit.Bucket // a window has none
	}
	config, err := o.change(stored)
	if err != nil {
		return stored // the flags were checked before: it is of no use to tell
	}
	return config
}

// warnAboutStoredLimit is for ratelimit.Options.OnChange. It says, once, that another limit is stored than the
// flags ask for, and how to change that. For a key that is the limiter's, unless the key has one of
// its own.
func warnAboutStoredLimit(ctx context.Context, env *cmdutil.Env, client *recipes.Client, name, key string, o *limitOptions) func(string, ratelimit.Config) {
	said := false
	return func(_ string, stored ratelimit.Config) {
		if said || !o.given(limitFlags...) || o.wanted(stored) == stored {
			return
		}
		of := name
		if key != "" {
			ctx, cancel := context.WithTimeout(ctx, backend.RequestTimeout)
			defer cancel()
			if s, err := ratelimit.Inspect(ctx, client, ratelimit.KeyName(name, key)); err == nil && s.Own {
				of, stored = ratelimit.KeyName(name, key), s.Config
			}
		}
		wanted, text := o.wanted(stored), operate.Allows(stored)
		if wanted == stored {
			return
		}
		if text == operate.Allows(wanted) {
			text += ", " + output.LimiterMode(stored)
		}
		said = true
		env.Logf("limiter %q: using the stored limit (%s), which differs from the flags; change it with: %s", of, text, limitSetInvocation(env, of, o, stored))
	}
}

// limitSetInvocation is the command that stores what the flags ask for.
func limitSetInvocation(env *cmdutil.Env, name string, o *limitOptions, stored ratelimit.Config) string {
	config := o.wanted(stored)
	words := []string{"lockctl limit set"}
	last := "" // of the words
	if strings.HasPrefix(name, "-") {
		last = " -- " + termtext.ShellWord(name)
	} else {
		words = append(words, termtext.ShellWord(name))
	}
	for _, flag := range limitFlags {
		if o.given(flag) || flag == "policy" && config.Policy != stored.Policy {
			words = append(words, "--"+flag, map[string]string{
				"rate": config.Rate.String(), "burst": fmt.Sprint(config.Burst), "slack": fmt.Sprint(config.Slack),
				"policy": string(config.Policy), "mode": string(config.Mode), "period": config.Period.String(),
			}[flag])
		}
	}
	for _, url := range env.Backends { // one with a password was refused
		words = append(words, "--backend", termtext.ShellWord(url))
	}
	return strings.Join(words, " ") + last
}
