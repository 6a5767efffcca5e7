package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/help"
)

func TestHelpIsGroupedAndFitsTerminal(t *testing.T) {
	t.Parallel()
	root := newRootCommand(&cmdutil.Env{}, nil)
	_, out, _ := run(t, nil, "--help")
	for _, cmd := range root.Commands() {
		if !cmd.Hidden && cmd.Deprecated == "" {
			require.NotEmpty(t, cmd.GroupID, "add %s to a help group in newRootCommand", cmd.Name())
			require.Regexp(t, `\n  `+cmd.Name()+` +\w`, out)
		}
	}
	require.NotContains(t, out, "\nCommands:\n")
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		_, text, stderr := run(t, nil, append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		require.Empty(t, stderr)
		before, examples, _ := strings.Cut(text, "\nExamples:\n")
		_, after, _ := strings.Cut(examples, "\n\n")
		for line := range strings.Lines(before + after) {
			require.LessOrEqual(t, len(line)-1, help.Width, "%s: %s", cmd.CommandPath(), line)
		}
		require.NotRegexp(t, "\\(default [^:]|`|autocompletion", text, cmd.CommandPath())
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(root)
	_, out, _ = run(t, nil, "dev", "--help")
	common, advanced, _ := strings.Cut(out, "\nAdvanced flags:\n")
	require.Contains(t, common, "--demo")
	require.NotContains(t, common, "--data-dir")
	require.Contains(t, advanced, "--data-dir")
}

// TestFlagHelp checks that placeholders are in upper case only in the flag column, and that defaults have one format.
func TestFlagHelp(t *testing.T) {
	t.Parallel()
	for command, want := range map[string][]string{
		"hold": {
			"--ttl DURATION duration after which", "-n, --permits NUMBER number of semaphore permits to acquire (default: 1)",
			"--link URL URL to show", "--try fail immediately", "-o, --output FORMAT output format: text, json, or csv (history and stats only) (default: text)",
		},
		"break":       {"--reason TEXT reason for breaking the lock (required) --yes"},
		"limit prune": {"at least this duration (default: 1h)"},
		"":            {"(alias: lock)", "(alias: list)"},
	} {
		_, help, _ := run(t, nil, append(strings.Fields(command), "--help")...)
		for _, text := range want {
			require.Contains(t, strings.Join(strings.Fields(help), " "), text)
		}
	}
	hold, _, err := Commands().Find([]string{"hold"})
	require.NoError(t, err)
	permits := hold.Flags().Lookup("permits")
	require.Equal(t, "NUMBER", permits.DefValue, "man pages print it after the flag's name")
	require.Equal(t, "number of semaphore permits to acquire (default: 1)", permits.Usage)
}
