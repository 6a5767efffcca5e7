// Package groups defines the group, barrier and latch commands.
package groups

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdrun"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/output"
)

// NewGroupCommand returns "lockctl group".
func NewGroupCommand(env *cmdutil.Env) *cobra.Command {
	return cmdline.NewParentCommand("group", "Join a group, or list and watch its members",
		`A group tracks a set of live processes, for example for service discovery. Each member can publish
metadata, such as its address. A member that dies is removed when its session TTL expires.`,
		newGroupJoinCommand(env), newGroupLsCommand(env), newGroupWatchCommand(env))
}

func newGroupLsCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls NAME",
		Short:   "List the members of a group",
		Long:    `List the members of a group in the order in which they joined.`,
		Example: `  lockctl group ls web -o json | jq -r .meta.address`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: cmdrun.WithReader(env, backend.WhileResponsive, func(ctx context.Context, c *backend.Conn, args []string) error {
			group, err := c.Recipes.Group(args[0])
			if err != nil {
				return err
			}
			members, err := group.Members(ctx)
			if err != nil {
				return err
			}
			return output.WriteMembers(env, output.NewHeader(c, args[0]), members)
		}),
	}
}

func newGroupWatchCommand(env *cmdutil.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "watch NAME",
		Short: "Watch a group for membership changes",
		Long: `List the members of a group, then report joins, departures and metadata changes until interrupted. With
-o json, each change is printed as an object that contains the full member list.

An outage is logged to standard error after 3 seconds, and causes an "unreachable" event in JSON.
Changes follow when it ends.`,
		Example: `  lockctl group watch web -o json | jq -c '[.members[].meta.address]'`,
		Args:    cmdline.NameArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return interrupt.Ignore(runGroupWatch(cmd.Context(), env, args[0]))
		},
	}
}
