package cli

import (
	"context"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/history"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// newOperator returns a client that performs operator actions and records them in the audit log.
func newOperator(env *cmdutil.Env, c *backend.Conn) *operate.Client {
	o := operate.New(c.Client)
	o.Unnoted = func(err error) { env.Logf("the action succeeded but was not recorded in the audit log: %v", err) }
	o.Keep = history.AuditWriter(env, c.Backend.Name())
	return o
}

// newOperatorFor is like operator, for an action that succeeds without effect if the named object does not exist. In
// that case the client writes no audit entry. If the lookup fails, the action is audited.
func newOperatorFor(ctx context.Context, env *cmdutil.Env, c *backend.Conn, kind recipes.Kind, name string) *operate.Client {
	o := newOperator(env, c)
	objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{kind}, Name: name})
	o.Silent = err == nil && len(objects) == 0
	return o
}
