package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/history"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// withConn returns a RunE function that connects to a coordination store, calls run, and closes the connection.
// Commands validate their flags in PreRunE, so that usage errors do not depend on the backend.
func withConn(
	env *cmdutil.Env, policy backend.TimeoutPolicy, run func(ctx context.Context, c *backend.Conn, args []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) (err error) {
		ctx, c, err := backend.Connect(cmd.Context(), env, policy)
		if err != nil {
			return err
		}
		defer c.Close(&err)
		return run(ctx, c, args)
	}
}

// writeResult prints a command's result: v with -o json, and otherwise a line of text.
func writeResult(env *cmdutil.Env, text string, v any) error {
	if env.JSON() {
		return output.WriteJSON(env, v)
	}
	return output.WriteLine(env, text)
}

// newOperator returns a client that performs operator actions and records them in the audit log.
func newOperator(env *cmdutil.Env, c *backend.Conn) *operate.Client {
	o := operate.New(c.Client)
	o.Unnoted = func(err error) { env.Logf("the action succeeded but was not recorded in the audit log: %v", err) }
	o.Keep = history.AuditWriter(env, c.Backend.Name())
	return o
}

// newOperatorFor is like newOperator, for an action that succeeds without effect if the named object does not exist. In
// that case the client writes no audit entry. If the lookup fails, the action is audited.
func newOperatorFor(ctx context.Context, env *cmdutil.Env, c *backend.Conn, kind recipes.Kind, name string) *operate.Client {
	o := newOperator(env, c)
	objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{kind}, Name: name})
	o.Silent = err == nil && len(objects) == 0
	return o
}
