package termtext_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/termtext"
)

func TestShellWord(t *testing.T) {
	t.Parallel()
	require.Equal(t, "jobs/daily", termtext.ShellQuote("jobs/daily"))
	for _, text := range []string{"", "a b", "it's", "=ls", "a\nb", "\x1b[31m'\\", "\u202eabc", "$HOME `id`", "é"} {
		out, err := exec.Command("bash", "-c", "LC_ALL=C.UTF-8; printf %s "+termtext.ShellQuote(text)).Output()
		require.NoError(t, err)
		require.Equal(t, text, string(out))
	}
}
