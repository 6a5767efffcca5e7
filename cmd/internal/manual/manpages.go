// Package manual generates documentation from the lockctl commands: man pages, shell completion scripts and the command
// reference. gen.go is its program.
package manual

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/lockctl/lockctl/cmd/internal/cli"
)

//go:generate go run gen.go reference ../../../docs/reference/cli/commands.md

// WriteManPages writes a man page for each command into dir/man, and shell completion scripts into dir/completions.
// SOURCE_DATE_EPOCH sets the date of the man pages.
func WriteManPages(dir string) error {
	man, completions := filepath.Join(dir, "man"), filepath.Join(dir, "completions")
	root := cli.Commands()
	prepare(root)
	return errors.Join(
		os.MkdirAll(man, 0o755),
		os.MkdirAll(completions, 0o755),
		doc.GenManTree(root, &doc.GenManHeader{Source: "lockctl", Manual: "User Commands"}, man),
		root.GenBashCompletionFileV2(filepath.Join(completions, "lockctl.bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, "lockctl.zsh")),
		root.GenFishCompletionFile(filepath.Join(completions, "lockctl.fish"), true),
	)
}

// prepare converts the commands' descriptions to Markdown, which the man page generator expects.
func prepare(cmd *cobra.Command) {
	cmd.Long, cmd.DisableAutoGenTag = fenced(cmd.Long, func(line string) string { return line }), true
	for _, sub := range cmd.Commands() {
		prepare(sub)
	}
}

// fenced wraps the indented tables in a description in code fences, because Markdown would reflow them as paragraphs. It
// applies escape to the other lines.
func fenced(description string, escape func(string) string) string {
	var text strings.Builder
	inTable := false
	for line := range strings.Lines(description + "\n\n") {
		if strings.HasPrefix(line, " ") != inTable {
			inTable = !inTable
			text.WriteString("```\n")
		}
		if !inTable {
			line = escape(line)
		}
		text.WriteString(line)
	}
	return strings.TrimSpace(text.String())
}
