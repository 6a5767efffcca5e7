package operator

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// removeTimeout limits a removal. It is long because a queue can have many items.
const removeTimeout = 10 * time.Minute

// NewRmCommand returns "lockctl rm".
func NewRmCommand(env *cmdutil.Env) *cobra.Command {
	var kinds cmdline.KindsFlag
	var reason, key string
	cmd := &cobra.Command{
		Use:   "rm NAME [--kind KIND | --key KEY]",
		Short: "Delete a register, queue or other stored object",
		Long: `Permanently delete a stored object: a register, a counter, a queue with all of its items, a latch, a
barrier, the results of a run-once operation (kind "once"), a rate limiter, a semaphore's limit, or a job's state.
With --key, delete only the result for one idempotency key, so that its operation can run again.

This command does not release a held lock. Use "lockctl ask" or "lockctl break" for that.

Exits with code 75, without deleting the object, if the object is in use.`,
		Example: `  lockctl rm config/old
  lockctl rm emails --kind queue
  lockctl rm emails/requests --key acme:5d2c1e7a`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch hasKey := cmd.Flags().Changed("key"); {
			case hasKey && key == "": // as from an unset variable, which must not delete every result
				return cmdutil.UsageErrorf("--key must not be empty")
			case hasKey && slices.ContainsFunc(kinds, func(k recipes.Kind) bool { return k != recipes.KindOnce }):
				return cmdutil.UsageErrorf("--key applies only to --kind once")
			}
			return cmdline.NameArgs(1, 1)(cmd, args)
		},
		RunE: cmdrun.WithConn(env, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, args []string) error {
			if key != "" {
				return runRmResult(ctx, env, c, args[0], key, reason)
			}
			return runRm(ctx, env, c, args[0], kinds, reason)
		}),
	}
	cmd.Flags().Var(&kinds, "kind", "`KIND` of object to delete, if several objects share the name: "+cmdline.KindNames())
	cmd.Flags().StringVar(&key, "key", "", "idempotency `KEY` whose result to delete from an object of kind once")
	cmdline.AddReasonFlag(cmd.Flags(), &reason)
	return cmd
}

func runRmResult(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name, key, reason string) error {
	removed, err := cmdrun.NewOperator(env, c).RemoveOnceResult(ctx, name, key, reason)
	if err == nil && !removed {
		env.Logf("nothing to delete: once %q has no result for key %q", name, key)
	}
	return err
}

func runRm(ctx context.Context, env *cmdutil.Env, c *backend.Conn, name string, kinds []recipes.Kind, reason string) error {
	objects, err := c.Recipes.Objects(ctx, recipes.Filter{Kinds: kinds, Name: name, SummarizeAbove: recipes.LargeQueue})
	if err != nil {
		return err
	}
	held := slices.ContainsFunc(objects, func(o recipes.Object) bool { return o.Kind.Family() == recipes.KindLock && len(o.Holders()) > 0 })
	objects = slices.DeleteFunc(objects, func(o recipes.Object) bool { return o.State == nil })
	switch {
	case len(objects) == 0 && held:
		env.Logf("nothing to delete: %q is a held lock, not a stored object; to force its release, use: lockctl break %s --reason TEXT",
			name, explain.NameArgument(name))
		return nil
	case len(objects) == 0:
		env.Logf("nothing to delete: no stored object is named %q", name)
		return nil
	case len(objects) > 1 && len(kinds) == 0:
		var found []string
		for _, o := range objects {
			found = append(found, string(o.Kind))
		}
		return cmdutil.UsageErrorf("several objects are named %q; choose one with --kind: %s", name, strings.Join(found, ", "))
	}
	removeCtx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for _, o := range objects {
		if err := cmdrun.NewOperator(env, c).Remove(removeCtx, o, reason); err != nil {
			if operate.MayBePartial(o, err) {
				env.Logf("some items of %s %q may have been deleted; run the command again to delete the rest", o.Kind, name)
			}
			return explain.ConflictAsNotAcquired(err)
		}
	}
	return nil
}
