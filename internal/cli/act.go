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
	flags.StringVar(reason, "reason", "", "`TEXT`: reason to record in the audit log (see lockctl history)")
}

// operator does by hand what a command is there for.
func (a *app) operator(c *connection) *operate.Client {
	o := operate.New(c.service)
	o.Unnoted = func(err error) { a.say("the action succeeded but was not recorded in the audit log: %v", err) }
	if url := a.env(recordVariable); url != "" && !ofConsole(url) {
		o.Keep = func(ctx context.Context, act recipes.Act, broken recipes.HoldRecord) error {
			created := func(file string) {
				a.say("created a new history database, because the file %q in %s did not exist", file, recordVariable)
			}
			r, err := recordurl.Open(ctx, url, &recordurl.Options{Warn: a.warnOfRecord, Created: created})
			if err != nil {
				return err
			}
			defer func() { _ = r.Close() }() // what was written is written
			return r.Note(ctx, c.backend.name(), act, broken)
		}
	}
	return o
}

// operatorFor is like operator, for an action that succeeds without effect if the named object does not exist. In
// that case the client writes no audit entry. If the lookup fails, the action is audited.
func (a *app) operatorFor(ctx context.Context, c *connection, kind recipes.Kind, name string) *operate.Client {
	o := a.operator(c)
	objects, err := c.client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{kind}, Name: name})
	o.Silent = err == nil && len(objects) == 0
	return o
}
