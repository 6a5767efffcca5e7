package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/termtext"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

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

// tellStored is for ratelimit.Options.OnChange. It says, once, that another limit is stored than the
// flags ask for, and how to change that. For a key that is the limiter's, unless the key has one of
// its own.
func (a *app) tellStored(ctx context.Context, client *recipes.Client, name, key string, o *limitOptions) func(string, ratelimit.Config) {
	said := false
	return func(_ string, stored ratelimit.Config) {
		if said || !o.given(limitFlags...) || o.wanted(stored) == stored {
			return
		}
		of := name
		if key != "" {
			ctx, cancel := context.WithTimeout(ctx, answerTimeout)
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
			text += ", " + modeText(stored)
		}
		said = true
		a.say("limiter %q: using the stored limit (%s), which differs from the flags; change it with: %s", of, text, a.setLimit(of, o, stored))
	}
}

// setLimit is the command that stores what the flags ask for.
func (a *app) setLimit(name string, o *limitOptions, stored ratelimit.Config) string {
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
	for _, url := range a.backends { // one with a password was refused
		words = append(words, "--backend", termtext.ShellWord(url))
	}
	return strings.Join(words, " ") + last
}
