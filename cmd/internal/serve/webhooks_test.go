package serve

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/problems"
)

func TestConsoleURLMustMatchBasePath(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		url, basePath string
		warns         bool
	}{
		{"https://ops.example.com/", "/locks", true},
		{"https://ops.example.com/locks", "", true},
		{"https://ops.example.com/locks/", "/locks", false},
		{"https://ops.example.com", "/", false},
		{"", "/locks", false},
	} {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		require.NoError(t, err)
		_, err = newWebhookSender(&cmdutil.Env{Stderr: log}, ConsoleOptions{BasePath: tc.basePath, Rules: problems.Config{Console: tc.url}})
		require.NoError(t, err)
		require.NoError(t, log.Close())
		text, err := os.ReadFile(log.Name())
		require.NoError(t, err)
		require.Equal(t, tc.warns, len(text) > 0, "%+v: %s", tc, text)
	}
}
