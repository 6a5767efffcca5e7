package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// nameArgs accepts between minArgs and maxArgs arguments, of which the first is a name.
func nameArgs(minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return cmdutil.UsageErrorf("%s requires a name; see %s --help", commandName(cmd), cmd.CommandPath())
		case len(args) > maxArgs:
			return cmdutil.UsageErrorf("%s: unexpected argument %q; see %s --help", commandName(cmd), args[maxArgs], cmd.CommandPath())
		}
		return nil
	}
}

// usageArgs accepts between minArgs and maxArgs arguments, and otherwise shows usage in the error.
func usageArgs(usage string, minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < minArgs || len(args) > maxArgs {
			return cmdutil.UsageErrorf("usage: lockctl %s; see %s --help", usage, cmd.CommandPath())
		}
		return nil
	}
}

// noArgs rejects any argument of a parent command as an unknown subcommand.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknownCommand(cmd, args[0])
	}
	return nil
}

// newParentCommand returns a command that only groups subcommands.
func newParentCommand(use, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// commandName returns the command's path without "lockctl", which already starts every message.
func commandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// optionalArg returns the first argument, or "" if there is none.
func optionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// normalizeDash returns the arguments and the index of "--" as if a name that starts with "-" were an ordinary name.
// Such a name follows its own "--", and the command, if any, follows a second "--". Anything else directly after the
// first "--" is a command without a name.
func normalizeDash(args []string, dash int) ([]string, int) {
	if dash != 0 {
		return args, dash
	}
	if next := slices.Index(args, "--"); next > 0 {
		return slices.Delete(slices.Clone(args), next, next+1), next
	}
	if strings.HasPrefix(args[0], "-") {
		return args, -1
	}
	return args, dash
}

// lockNames returns the arguments of cmd that can name a lock, an election or a job.
func lockNames(cmd *cobra.Command, args []string) []string {
	if len(args) == 0 {
		return nil
	}
	switch commandName(cmd) {
	case "hold":
		names, dash := normalizeDash(args, cmd.ArgsLenAtDash())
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
		case commandName(cmd) == "hold" && strings.Contains(name, ","):
			env.Logf("warning: %q is one lock; to hold several, separate their names with spaces", name)
		case len(names) > 1 && (name == "true" || name == "false"):
			env.Logf(`warning: %q is taken as the name of a lock; to give a flag this value, write --FLAG=%[1]s`, name)
		}
	}
}
