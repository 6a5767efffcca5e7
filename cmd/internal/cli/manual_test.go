package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// TestManualMatchesCommands checks that the manual covers every command, and mentions only flags that exist.
func TestManualMatchesCommands(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../../docs/reference/cli/*.md")
	require.NoError(t, err)
	var manual strings.Builder
	for _, page := range append(pages, "../../../docs/reference/cli.md") {
		data, err := os.ReadFile(page)
		require.NoError(t, err)
		manual.Write(data)
	}
	flags := map[string]bool{"--help": true, "--preserve-env": true} // --preserve-env belongs to sudo
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.InheritedFlags() // merges the parents' flags into cmd.Flags
		cmd.Flags().VisitAll(func(f *pflag.Flag) { flags["--"+f.Name] = true })
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
		if !cmd.HasSubCommands() && cmd.Name() != "help" && cmd.Parent().Name() != "completion" {
			assert.True(t, strings.Contains(manual.String(), cmd.CommandPath()), "the manual lacks %s", cmd.CommandPath())
		}
	}
	visit(newRootCommand(&cmdutil.Env{}, nil))
	for _, flag := range regexp.MustCompile(`--[a-z][a-z-]+`).FindAllString(manual.String(), -1) {
		assert.True(t, flags[flag], "the manual names %s, which no command has", flag)
	}
}
