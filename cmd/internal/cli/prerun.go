package cli

import (
	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// preRun applies the checks that all commands share, and completes env.
func preRun(env *cmdutil.Env, cmd *cobra.Command, args []string) error {
	if err := cmdline.CheckSplitValues(env, cmd); err != nil {
		return err
	}
	cmdline.WarnAboutNames(env, cmd, args)
	cmdline.WarnAboutOverriddenFlags(env, cmd.Flags())
	env.Destructive = isDestructive(cmd, args)
	env.Idempotent = env.Destructive || cmdline.CommandName(cmd) == "latch down"
	return cmdline.CheckOutput(env, cmd)
}

// isDestructive reports whether a command deletes data or interferes with other processes, so that the user needs to know
// which context it acts on.
func isDestructive(cmd *cobra.Command, args []string) bool {
	switch cmdline.CommandName(cmd) {
	case "ask", "break", "rm", "prune", "unfreeze", "latch rm", "barrier set", "barrier lift", "job pause", "job resume", "job run",
		"queue rm", "queue requeue", "queue pause", "queue resume", "limit set", "limit rm", "limit prune":
		return true
	case "freeze":
		return len(args) > 0
	case "semaphore":
		return len(args) > 1
	case "job", "build":
		return cmd.Flags().Changed("reset")
	}
	return false
}
