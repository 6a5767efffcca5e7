// Package cmdrun has the steps that surround many commands: connecting, auditing an action, and reporting the result
// to a user, a parent process or a monitoring system.
package cmdrun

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

// WithConn returns a RunE function that connects to a store that supports recipes, calls run, and closes the connection.
// Commands validate their flags in PreRunE, so that usage errors do not depend on the backend.
func WithConn(env *cmdutil.Env, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return WithConnector(env, backend.Connect, policy, run)
}

// WithReader is like WithConn, for a command that only reads and must therefore create no tables.
func WithReader(env *cmdutil.Env, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return WithConnector(env, backend.ConnectReader, policy, run)
}

// WithConnector is like WithConn, but connects with the given function.
func WithConnector(env *cmdutil.Env, connect backend.Connector, policy backend.TimeoutPolicy, run connFunc) runFunc {
	return func(cmd *cobra.Command, args []string) (err error) {
		ctx, c, err := connect(cmd.Context(), env, policy)
		if err != nil {
			return err
		}
		defer c.Close(&err)
		return run(ctx, c, args)
	}
}

// WriteResult prints a command's result: v with -o json, and otherwise a line of text.
func WriteResult(env *cmdutil.Env, text string, v any) error {
	if env.JSON() {
		return output.WriteJSON(env, v)
	}
	return output.WriteLine(env, text)
}

// NewOperator returns a client that performs operator actions and records them in the audit log.
func NewOperator(env *cmdutil.Env, c *backend.Conn) *operate.Client {
	o := operate.New(c.Client)
	o.Unnoted = func(err error) { env.Logf("the action succeeded but was not recorded in the audit log: %v", err) }
	o.Keep = history.AuditWriter(env, c.Backend)
	return o
}

// NewOperatorFor is like NewOperator, for an action that succeeds without effect if the named object does not exist. In
// that case the client writes no audit entry. If the lookup fails, the action is audited.
func NewOperatorFor(ctx context.Context, env *cmdutil.Env, c *backend.Conn, kind recipes.Kind, name string) *operate.Client {
	o := NewOperator(env, c)
	objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{kind}, Name: name})
	o.Silent = err == nil && len(objects) == 0
	return o
}
