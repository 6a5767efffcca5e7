// Package cmdline parses the arguments, flags and input that several commands share, and suggests corrections.
package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// NameArgs accepts between minArgs and maxArgs arguments, of which the first is a name.
func NameArgs(minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < minArgs:
			return cmdutil.UsageErrorf("%s requires a name; see %s --help", CommandName(cmd), cmd.CommandPath())
		case len(args) > maxArgs:
			return cmdutil.UsageErrorf("%s: unexpected argument %q; see %s --help", CommandName(cmd), args[maxArgs], cmd.CommandPath())
		}
		return nil
	}
}

// UsageArgs accepts between minArgs and maxArgs arguments, and otherwise shows usage in the error.
func UsageArgs(usage string, minArgs, maxArgs int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < minArgs || len(args) > maxArgs {
			return cmdutil.UsageErrorf("usage: lockctl %s; see %s --help", usage, cmd.CommandPath())
		}
		return nil
	}
}

// NoArgs rejects any argument of a parent command as an unknown subcommand.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return unknownCommand(cmd, args[0])
	}
	return nil
}

// NewParentCommand returns a command that only groups subcommands.
func NewParentCommand(use, short, long string, subcommands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long,
		Args: NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

// CommandName returns the command's path without "lockctl", which already starts every message.
func CommandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// OptionalArg returns the first argument, or "" if there is none.
func OptionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// NormalizeDash returns the arguments and the index of "--" as if a name that starts with "-", or that CheckNames refuses,
// were an ordinary name. Such a name follows its own "--", and the command, if any, follows a second "--". Anything else directly after the
// first "--" is a command without a name.
func NormalizeDash(args []string, dash int) ([]string, int) {
	if dash != 0 {
		return args, dash
	}
	if next := slices.Index(args, "--"); next > 0 {
		return slices.Delete(slices.Clone(args), next, next+1), next
	}
	unusual := len(args) == 1 && nameProblem(args[0], !strings.Contains(args[0], " "), false) != ""
	if unusual || strings.HasPrefix(args[0], "-") {
		return args, -1
	}
	return args, dash
}
