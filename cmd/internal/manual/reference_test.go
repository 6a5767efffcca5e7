package manual

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cli"
)

func TestReferenceCoversEveryFlag(t *testing.T) {
	t.Parallel()
	root := cli.Commands()
	page, checked := reference(root), 0
	var visit func(*cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			if !cmd.IsAvailableCommand() || parent.Name() == "completion" {
				continue
			}
			_, section, found := strings.Cut(page, "\n## "+cmd.CommandPath()+"\n")
			require.True(t, found, cmd.CommandPath())
			section, _, _ = strings.Cut(section, "\n## ")
			cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
				listed := strings.Contains(section, "`--"+flag.Name+"`") || strings.Contains(section, "`--"+flag.Name+" ")
				require.Equal(t, !flag.Hidden, listed, "%s --%s", cmd.CommandPath(), flag.Name)
				checked++
			})
			visit(cmd)
		}
	}
	visit(root)
	require.Greater(t, checked, 100)
}

func TestHelpTextStaysText(t *testing.T) {
	t.Parallel()
	require.Equal(t, "a\\|b \\* \\<c>\n```\n  0 * *\n```", fenced("a|b * <c>\n  0 * *", markdown.Replace))
}
