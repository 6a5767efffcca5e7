package cli

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

// preRun applies the checks that all commands share, and completes env.
func preRun(env *cmdutil.Env, cmd *cobra.Command, args []string) error {
	err := cmp.Or(cmdline.CheckSplitValues(env, cmd), cmdline.CheckNames(cmd, args), cmdline.CheckHoldID(cmd), cmdline.CheckRepeatedFlags(cmd.Flags()))
	if err != nil {
		return err
	}
	warnAboutVariables(env)
	cmdline.WarnAboutTruncatedFlags(env, cmd.Flags())
	env.Destructive = isDestructive(cmd, args)
	env.Idempotent = env.Destructive || cmdline.CommandName(cmd) == "latch down"
	return cmdline.CheckOutput(env, cmd)
}

// verbatimVariables are used exactly as they are set, and the resulting errors cannot reveal a stray line ending. The code
// that reads the other LOCKCTL_ variables removes or reports it.
var verbatimVariables = []string{
	"LOCKCTL_PASSWORD", "LOCKCTL_SENTINEL_PASSWORD", "LOCKCTL_CONFIG", "LOCKCTL_CONSOLE", "LOCKCTL_RECORD", "LOCKCTL_LINK",
}

// warnAboutVariables reports white space around the values of verbatimVariables, without printing them.
func warnAboutVariables(env *cmdutil.Env) {
	for _, name := range verbatimVariables {
		value := env.Getenv(name)
		if rest := strings.TrimRightFunc(value, unicode.IsSpace); rest != value {
			env.Logf("warning: %s ends with %s, which counts as part of its value", name, backendurl.DescribeSpace(rune(value[len(rest)])))
		} else if strings.TrimSpace(value) != value {
			env.Logf("warning: %s starts with white space, which counts as part of its value", name)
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
	case "job", "build":
		return cmd.Flags().Changed("reset")
	}
	return false
}
