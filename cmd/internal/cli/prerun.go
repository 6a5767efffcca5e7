package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// lockNames returns the arguments of cmd that can name a lock, an election or a job.
func lockNames(cmd *cobra.Command, args []string) []string {
	if len(args) == 0 {
		return nil
	}
	switch cmdline.CommandName(cmd) {
	case "hold":
		names, dash := cmdline.NormalizeDash(args, cmd.ArgsLenAtDash())
		return names[:max(dash, 1)]
	case "acquire", "elect", "job", "ask", "break", "show", "history", "rm", "semaphore", "why", "freeze", "unfreeze":
		return args[:1]
	case "watch":
		if exact, _ := cmd.Flags().GetBool("exact"); exact {
			return args[:1]
		}
	}
	return nil
}

// warnAboutNames warns about names that are valid, but usually a mistake.
func warnAboutNames(env *cmdutil.Env, cmd *cobra.Command, names []string) {
	for _, name := range names {
		switch trimmed := strings.TrimSpace(name); {
		case trimmed != name:
			env.Logf("warning: the name %q has leading or trailing white space, so it is not the same as %q", name, trimmed)
		case cmdline.CommandName(cmd) == "hold" && strings.Contains(name, ","):
			env.Logf("warning: %q is one lock; to hold several, separate their names with spaces", name)
		case len(names) > 1 && (name == "true" || name == "false"):
			env.Logf(`warning: %q is taken as the name of a lock; to give a flag this value, write --FLAG=%[1]s`, name)
		}
	}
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
	case "job":
		return cmd.Flags().Changed("reset")
	}
	return false
}
