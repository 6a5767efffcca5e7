package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is how many columns a help has, but for its examples.
const helpWidth = 80

// addGroup adds commands to the list in lockctl's help, below a title of their own.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}

// otherUsage is the annotation that holds the arguments of a command's second usage line.
const otherUsage = "lockctl_other_usage"

const rareFlag = "lockctl_rare"

// rare has a command's help list flags that few need below the others.
func rare(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Annotations = map[string][]string{rareFlag: nil}
	}
}

// help handles --help. After an unknown command it records a usage error for Main instead, because the
// parent's help and exit code 0 would suggest that the command exists.
func (a *app) help(cmd *cobra.Command, _ []string) {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		topic, rest, _ := cmd.Find(args) // as in "lockctl --help hold"
		if cmd = topic; cmd.HasSubCommands() && len(rest) > 0 {
			a.helpErr = unknownCommand(cmd, rest[0])
			return
		}
	}
	writeHelp(cmd)
}

// writeHelp writes the text of "lockctl help" and --help for a command.
func writeHelp(cmd *cobra.Command) {
	about := cmd.Long
	if about == "" {
		about = cmd.Short
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s", wrapped(strings.TrimSpace(about), ""), cmd.UsageString())
}

// writeUsage writes how a command is called.
func writeUsage(cmd *cobra.Command) error {
	var text strings.Builder
	section := func(title, content string) {
		if content = strings.TrimRight(content, "\n"); content != "" {
			fmt.Fprintf(&text, "%s\n%s\n\n", title, content)
		}
	}
	usage := "  " + cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		usage = "  " + cmd.CommandPath() + " COMMAND"
	}
	if other, ok := cmd.Annotations[otherUsage]; ok {
		usage += "\n  " + cmd.CommandPath() + " " + other
	}
	section("Usage:", usage)
	if len(cmd.Aliases) > 0 {
		section("Aliases:", "  "+cmd.NameAndAliases())
	}
	section("Examples:", cmd.Example)
	for _, group := range cmd.Groups() {
		section(group.Title, listed(cmd, group.ID))
	}
	section("Commands:", listed(cmd, ""))
	usual, few := pflag.NewFlagSet("", pflag.ContinueOnError), pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if _, ok := flag.Annotations[rareFlag]; ok {
			few.AddFlag(flag)
			return
		}
		usual.AddFlag(flag)
	})
	section("Flags:", flagUsages(usual))
	section("Advanced flags:", flagUsages(few))
	section("Global flags:", flagUsages(cmd.InheritedFlags()))
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "Run \"%s COMMAND --help\" for details about a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(cmd.OutOrStderr(), strings.TrimSpace(text.String())+"\n")
	return err
}

// listed are the subcommands of a group.
func listed(cmd *cobra.Command, group string) string {
	var text strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.GroupID == group && (sub.IsAvailableCommand() || sub.Name() == "help") {
			name := fmt.Sprintf("  %-*s  ", sub.NamePadding(), sub.Name())
			about := sub.Short
			if len(sub.Aliases) > 0 {
				about += " (alias: " + strings.Join(sub.Aliases, ", ") + ")"
			}
			text.WriteString(name + wrapped(about, strings.Repeat(" ", len(name))) + "\n")
		}
	}
	return text.String()
}

// wrapped breaks the lines of paragraphs anew, so that all fit with the indent, which those after the
// first get. Lines that are indented, as those of a table, stay as they are.
func wrapped(text, indent string) string {
	var lines []string
	paragraph := ""
	end := func() {
		if paragraph != "" {
			lines = append(lines, paragraph)
		}
		paragraph = ""
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t") {
			end()
			lines = append(lines, line)
			continue
		}
		for word := range strings.FieldsSeq(line) {
			if len(indent)+len(paragraph)+1+len(word) > helpWidth {
				end()
			}
			paragraph = strings.TrimSpace(paragraph + " " + word)
		}
	}
	end()
	return strings.Join(lines, "\n"+indent)
}
