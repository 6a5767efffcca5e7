package cli

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/recordurl"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// reasonFlag is for commands that change what others use.
func reasonFlag(flags *pflag.FlagSet, reason *string) {
	flags.StringVar(reason, "reason", "", "`REASON` to record in the audit log (see lockctl history)")
}

// operator does by hand what a command is there for.
func (a *app) operator(c *connection) *operate.Client {
	o := operate.New(c.service)
	o.Unnoted = func(err error) { a.say("the action succeeded but was not recorded in the audit log: %v", err) }
	if url := a.env(recordVariable); url != "" && !ofConsole(url) {
		o.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
			r, err := recordurl.Open(ctx, url, &recordurl.Options{Warn: a.warnOfRecord})
			if err != nil {
				return err
			}
			defer func() { _ = r.Close() }() // what was written is written
			return r.Note(ctx, c.backend.name(), act, broken)
		}
	}
	return o
}
