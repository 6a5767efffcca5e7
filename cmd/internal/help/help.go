// Package help formats the help texts of cobra commands, and the flag descriptions in man pages and shell completions.
//
// A flag's usage names the placeholder for its value in backquotes, such as "`DURATION`: maximum time to wait".
package help

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Width is the number of columns to which help texts are wrapped. Examples are not wrapped.
const Width = 80

// AddGroup adds commands to root, and lists them under the given title in root's help.
func AddGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}

// AltUsage is the key of the command annotation that holds the arguments of further usage lines, one per line.
const AltUsage = "lockctl_other_usage"

// Write writes the text that "lockctl help" and --help show for a command.
func Write(cmd *cobra.Command) {
	about := cmd.Long
	if about == "" {
		about = cmd.Short
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s", wrap(strings.TrimSpace(about), ""), cmd.UsageString())
}

// WriteUsage writes a command's usage lines, examples, subcommands and flags.
func WriteUsage(cmd *cobra.Command) error {
	var text strings.Builder
	section := func(title, content string) {
		if content = strings.TrimRight(content, "\n"); content != "" {
			fmt.Fprintf(&text, "%s\n%s\n\n", title, content)
		}
	}
	section("Usage:", "  "+strings.Join(UsageLines(cmd), "\n  "))
	if len(cmd.Aliases) > 0 {
		section("Aliases:", "  "+cmd.NameAndAliases())
	}
	section("Examples:", cmd.Example)
	for _, group := range cmd.Groups() {
		section(group.Title, commandList(cmd, group.ID))
	}
	section("Commands:", commandList(cmd, ""))
	common, advanced := pflag.NewFlagSet("", pflag.ContinueOnError), pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if _, ok := flag.Annotations[advancedKey]; ok {
			advanced.AddFlag(flag)
			return
		}
		common.AddFlag(flag)
	})
	section("Flags:", flagUsages(common))
	section("Advanced flags:", flagUsages(advanced))
	section("Global flags:", flagUsages(cmd.InheritedFlags()))
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&text, "Run \"%s COMMAND --help\" for details about a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(cmd.OutOrStderr(), strings.TrimSpace(text.String())+"\n")
	return err
}

// UsageLines returns the synopses of a command.
func UsageLines(cmd *cobra.Command) []string {
	lines := []string{cmd.UseLine()}
	if cmd.HasAvailableSubCommands() {
		lines[0] = cmd.CommandPath() + " COMMAND"
	}
	for other := range strings.Lines(cmd.Annotations[AltUsage]) {
		lines = append(lines, cmd.CommandPath()+" "+strings.TrimSpace(other))
	}
	return lines
}

// commandList formats the subcommands in a group, one per line.
func commandList(cmd *cobra.Command, group string) string {
	var text strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.GroupID == group && (sub.IsAvailableCommand() || sub.Name() == "help") {
			name := fmt.Sprintf("  %-*s  ", sub.NamePadding(), sub.Name())
			about := sub.Short
			if len(sub.Aliases) > 0 {
				about += " (alias: " + strings.Join(sub.Aliases, ", ") + ")"
			}
			text.WriteString(name + wrap(about, strings.Repeat(" ", len(name))) + "\n")
		}
	}
	return text.String()
}

// wrap reflows the paragraphs of text so that they fit in Width columns after indent, which it adds to every line but
// the first. Lines that are already indented, such as those of a table, are left as they are.
func wrap(text, indent string) string {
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
			if len(indent)+len(paragraph)+1+len(word) > Width {
				end()
			}
			paragraph = strings.TrimSpace(paragraph + " " + word)
		}
	}
	end()
	return strings.Join(lines, "\n"+indent)
}
