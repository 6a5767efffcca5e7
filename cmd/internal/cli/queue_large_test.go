package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLargeQueueListings(t *testing.T) {
	t.Parallel()
	url, input := "sqlite:"+filepath.Join(t.TempDir(), "locks.db"), filepath.Join(t.TempDir(), "items")
	require.NoError(t, os.WriteFile(input, []byte(strings.Repeat("1\n", 1001)), 0o600))
	outputOn(t, url, "queue", "put", "mails", "--lines", input)

	require.Contains(t, outputOn(t, url, "ls"), "1001 ready")
	require.Contains(t, outputOn(t, url, "show", "mails"), "showing 200 of the 1001 items")
	require.Equal(t, 1001, strings.Count(outputOn(t, url, "show", "mails", "-o", "json"), `"state":"ready"`))
	require.Equal(t, 1001, strings.Count(outputOn(t, url, "queue", "ls", "mails", "-o", "json"), `"state":"ready"`))
	require.Equal(t, 1001, strings.Count(outputOn(t, url, "queue", "ls", "mails", "--state", "ready"), " ready "))
	require.Empty(t, outputOn(t, url, "queue", "ls", "mails", "--state", "dead"))

	code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + url}, "queue", "ls", "mails", "--state", "")
	require.NotZero(t, code)
	require.Contains(t, stderr, "--state must be")
}
