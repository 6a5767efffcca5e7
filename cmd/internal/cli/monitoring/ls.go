// Package monitoring defines the commands ls, show, why, watch, history, stats, problems and console.
package monitoring

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/recipes"
)

// NewLsCommand returns "lockctl ls".
func NewLsCommand(env *cmdutil.Env) *cobra.Command {
	var kinds cmdline.KindsFlag
	cmd := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List locks and other objects",
		Long: `List the locks that are held or have waiters, and all other objects, such as groups, queues and
registers, sorted by name. With PREFIX, list only the objects whose names start with PREFIX.

` + cmdline.LeaseHelp + ` Without a wait queue, the number of waiters is shown as unknown.`,
		Example: `  lockctl ls
  lockctl ls jobs/ -o json
  lockctl ls --kind lock,queue`,
		Args: cmdline.NameArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runLs(cmd.Context(), env, recipes.Filter{Kinds: kinds, Prefix: cmdline.OptionalArg(args), SummarizeAbove: output.MaxListedItems(env)})
		},
	}
	kinds.AddTo(cmd)
	return cmd
}

func runLs(ctx context.Context, env *cmdutil.Env, filter recipes.Filter) (err error) {
	ctx, c, err := backend.ConnectAny(ctx, env, backend.WhileResponsive)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	objects, err := c.Client.Objects(ctx, filter)
	if err != nil {
		return err
	}
	if len(objects) > 0 {
		return output.ListObjects(env, c, objects)
	}
	if !hintAtPrefix(env, filter.Prefix) && !env.JSON() && cmdutil.IsTerminal(env.Stdout) {
		env.Logf("no objects found")
	}
	return nil
}

// hintAtPrefix explains an empty result if the prefix looks like a shell pattern. It reports whether it did.
func hintAtPrefix(env *cmdutil.Env, prefix string) bool {
	if !strings.ContainsAny(prefix, "*?") {
		return false
	}
	env.Logf("nothing matches %q: the argument is a prefix, not a pattern, so * and ? are not wildcards", prefix)
	return true
}

// NewShowCommand returns "lockctl show".
func NewShowCommand(env *cmdutil.Env) *cobra.Command {
	var kinds cmdline.KindsFlag
	cmd := &cobra.Command{
		Use:   "show NAME",
		Short: "Show a lock or another object in detail",
		Long: `Show the holders of a lock and its waiters, in queue order. For any other object with that name,
such as a group, queue or register, show its participants and stored state.

` + cmdline.LeaseHelp + ` Without a wait queue, waiters cannot be shown.`,
		Example: `  lockctl show jobs/daily
  lockctl show emails --kind queue`,
		Args: cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runShow(cmd.Context(), env, args[0], kinds)
		},
	}
	kinds.AddTo(cmd)
	return cmd
}

func runShow(ctx context.Context, env *cmdutil.Env, name string, kinds []recipes.Kind) (err error) {
	ctx, c, err := backend.ConnectAny(ctx, env, backend.WhileResponsive)
	if err != nil {
		return err
	}
	defer c.Close(&err)
	objects, err := c.Client.Objects(ctx, recipes.Filter{Kinds: kinds, Name: name, SummarizeAbove: output.MaxListedItems(env)})
	if err != nil {
		return err
	}
	if len(objects) == 0 {
		kind := recipes.KindLock
		if len(kinds) > 0 {
			kind = kinds[0]
		}
		objects = []recipes.Object{{Kind: kind, Name: name}}
	}
	var freezes []recipes.Freeze
	isLock := func(o recipes.Object) bool { return o.Kind.Family() == recipes.KindLock }
	if c.Recipes != nil && !env.JSON() && slices.ContainsFunc(objects, isLock) {
		if freezes, err = c.Recipes.Freezes(ctx); err != nil {
			env.Logf("warning: %v", err)
		}
	}
	return output.ShowObjects(env, c, objects, freezes)
}
