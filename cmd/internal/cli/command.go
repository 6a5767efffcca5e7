package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/history"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

type (
	connFunc func(ctx context.Context, c *backend.Conn, args []string) error
	runFunc  = func(*cobra.Command, []string) error
)

// withConn returns a RunE function that connects to a store that supports recipes, calls run, and closes the connection.
// Commands validate their flags in PreRunE, so that usage errors do not depend on the backend.
func withConn(env *cmdutil.Env, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return withConnector(env, backend.Connect, policy, run)
}

// withReader is like withConn, for a command that only reads and must therefore create no tables.
func withReader(env *cmdutil.Env, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return withConnector(env, backend.ConnectReader, policy, run)
}

func withConnector(env *cmdutil.Env, connect backend.Connector, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return func(cmd *cobra.Command, args []string) (err error) {
		ctx, c, err := connect(cmd.Context(), env, policy)
		if err != nil {
			return err
		}
		defer c.Close(&err)
		return run(ctx, c, args)
	}
}

// isDestructive reports whether a command deletes data or interferes with other processes, so that the user needs to know
// which context it acts on.
func isDestructive(cmd *cobra.Command, args []string) bool {
	switch commandName(cmd) {
	case "ask", "break", "rm", "prune", "unfreeze", "latch rm", "barrier set", "barrier lift", "job pause", "job resume", "job run",
		"queue rm", "queue requeue", "queue pause", "queue resume", "limit set", "limit rm", "limit prune":
		return true
	case "freeze":
		return len(args) > 0
	case "semaphore":
		return len(args) > 1
	case "job":
		return cmd.Flags().Changed("reset")
	}
	return false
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
	o.Keep = history.AuditWriter(env, c.Backend)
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
