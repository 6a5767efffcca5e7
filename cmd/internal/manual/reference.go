package manual

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/cmd/internal/cli"
	"github.com/lockctl/lockctl/cmd/internal/help"
)

const introduction = `<!-- Generated from the commands by "make generate". DO NOT EDIT. -->

# Commands and flags

This page has the help text of every command. See the [CLI reference](../cli.md) for backend URLs, environment variables
and exit codes.
`

// markdown escapes plain text for a paragraph or a table cell.
var markdown = strings.NewReplacer(`\`, `\\`, "*", `\*`, "|", `\|`, "<", `\<`, "[", `\[`, "`", "\\`", "$", `\$`, "~", `\~`)

// WriteReference writes the command reference to a file, as Markdown.
func WriteReference(file string) error {
	return os.WriteFile(file, []byte(reference(cli.Commands())), 0o644)
}

func reference(root *cobra.Command) string {
	var page, details strings.Builder
	page.WriteString(introduction)
	for _, group := range root.Groups() {
		commands := subcommands(root, group.ID)
		writeIndex(&page, strings.TrimSuffix(group.Title, ":"), commands)
		for _, cmd := range commands {
			writeCommand(&details, cmd)
		}
	}
	page.WriteString("\n## Global flags\n")
	writeFlags(&page, root.PersistentFlags())
	return page.String() + details.String()
}

// subcommands returns the documented subcommands in a help group.
func subcommands(parent *cobra.Command, group string) (commands []*cobra.Command) {
	if parent.Name() == "completion" { // the help texts for the shells are cobra's
		return nil
	}
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() && cmd.GroupID == group {
			commands = append(commands, cmd)
		}
	}
	return commands
}

func writeIndex(page *strings.Builder, title string, commands []*cobra.Command) {
	var rows []string
	for _, cmd := range commands {
		anchor := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
		rows = append(rows, fmt.Sprintf("| [`%s`](#%s) | %s |\n", cmd.Name(), anchor, markdown.Replace(cmd.Short)))
	}
	writeTable(page, title, rows)
}

func writeCommand(page *strings.Builder, cmd *cobra.Command) {
	fmt.Fprintf(page, "\n## %s\n\n```\n%s\n```\n\n", cmd.CommandPath(), strings.Join(help.UsageLines(cmd), "\n"))
	page.WriteString(fenced(cmp.Or(cmd.Long, cmd.Short+"."), markdown.Replace) + "\n")
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(page, "\nAlias: `%s`.\n", strings.Join(cmd.Aliases, "`, `"))
	}
	if cmd.Example != "" {
		fmt.Fprintf(page, "\n```%s\n```\n", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n"))
	}
	writeFlags(page, cmd.LocalFlags())
	commands := subcommands(cmd, "")
	writeIndex(page, "Command", commands)
	for _, sub := range commands {
		writeCommand(page, sub)
	}
}

func writeFlags(page *strings.Builder, flags *pflag.FlagSet) {
	var rows []string
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden {
			return
		}
		name := "`" + strings.TrimSpace("--"+flag.Name+" "+help.Placeholder(flag)) + "`"
		if flag.Shorthand != "" {
			name = "`-" + flag.Shorthand + "`, " + name
		}
		rows = append(rows, fmt.Sprintf("| %s | %s |\n", name, markdown.Replace(strings.Join(strings.Fields(flag.Usage), " "))))
	})
	writeTable(page, "Flag", rows)
}

func writeTable(page *strings.Builder, title string, rows []string) {
	if len(rows) > 0 {
		fmt.Fprintf(page, "\n| %s | Description |\n|---|---|\n%s", title, strings.Join(rows, ""))
	}
}
