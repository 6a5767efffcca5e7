// Command manpages generates a man page for each lockctl command in DIR/man, and shell completion scripts in
// DIR/completions. SOURCE_DATE_EPOCH sets the date of the man pages.
package main

import (
	"errors"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/lockctl/lockctl/cmd/internal/cli"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: manpages DIR")
	}
	man, completions := filepath.Join(os.Args[1], "man"), filepath.Join(os.Args[1], "completions")
	root := cli.Commands()
	fenceTables(root)
	err := errors.Join(
		os.MkdirAll(man, 0o755),
		os.MkdirAll(completions, 0o755),
		doc.GenManTree(root, &doc.GenManHeader{Source: "lockctl", Manual: "User Commands"}, man),
		root.GenBashCompletionFileV2(filepath.Join(completions, "lockctl.bash"), true),
		root.GenZshCompletionFile(filepath.Join(completions, "lockctl.zsh")),
		root.GenFishCompletionFile(filepath.Join(completions, "lockctl.fish"), true),
	)
	if err != nil {
		log.Fatal(err)
	}
}

// fenceTables wraps the indented tables in the commands' descriptions in code fences. The man page generator parses
// descriptions as Markdown, and would reflow the tables as paragraphs.
func fenceTables(cmd *cobra.Command) {
	var text strings.Builder
	inTable := false
	for line := range strings.Lines(cmd.Long + "\n\n") {
		if strings.HasPrefix(line, " ") != inTable {
			inTable = !inTable
			text.WriteString("```\n")
		}
		text.WriteString(line)
	}
	cmd.Long, cmd.DisableAutoGenTag = strings.TrimSpace(text.String()), true
	for _, sub := range cmd.Commands() {
		fenceTables(sub)
	}
}
