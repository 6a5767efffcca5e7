package termtext_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/text/termtext"
)

func TestShellWord(t *testing.T) {
	t.Parallel()
	require.Equal(t, "jobs/daily", termtext.ShellQuote("jobs/daily"))
	for _, text := range []string{"", "a b", "it's", "=ls", "a\nb", "\x1b[31m'\\", "\u202eabc", "$HOME `id`", "é"} {
		cmd := exec.Command(testserver.Find(t, "bash"), "-c", "printf %s "+termtext.ShellQuote(text))
		cmd.Env = []string{"LC_ALL=C.UTF-8"} // bash expands \u only in a Unicode locale
		out, err := cmd.Output()
		require.NoError(t, err)
		require.Equal(t, text, string(out))
	}
}
