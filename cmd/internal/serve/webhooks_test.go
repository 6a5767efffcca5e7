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
		_, err = newWebhookSender(&cmdutil.Env{Stderr: log}, ConsoleOptions{BasePath: tc.basePath, Rules: problems.Config{Console: tc.url}}, nil)
		require.NoError(t, err)
		require.NoError(t, log.Close())
		text, err := os.ReadFile(log.Name())
		require.NoError(t, err)
		require.Equal(t, tc.warns, len(text) > 0, "%+v: %s", tc, text)
	}
}

func TestSecretWebhookURLsAreRefusedInFlags(t *testing.T) {
	t.Parallel()
	for address, secret := range map[string]bool{
		"https://hooks.slack.com/services/T0/B0/horse":                   true,
		"https://HOOKS.slack.com:443/services/T0/B0/horse":               true,
		"https://chat.example.com/hooks/horsehorsehorsehorsehorse1":      true,
		"https://discord.com/api/webhooks/1/horse/slack":                 true,
		"https://chat.googleapis.com/v1/spaces/a/messages?a=b&key=horse": true,
		"https://ann:horse@ops.example.com/":                             true,
		"https://ann:horse/1@ops.example.com/":                           true,
		"https://horse@ops.example.com/":                                 true,
		"http://127.0.0.1:9093/api/v2/alerts":                            false,
		"https://ops.example.com/hooks/lockctl?team=sre":                 false,
	} {
		_, err := newWebhookSender(&cmdutil.Env{}, ConsoleOptions{Webhooks: []string{address}}, nil)
		if !secret {
			require.NoError(t, err, address)
			continue
		}
		require.Error(t, err, address)
		require.NotContains(t, err.Error(), "horse")
	}
	_, err := newWebhookSender(&cmdutil.Env{Environ: []string{webhookVariable + "=https://hooks.slack.com/services/T0/B0/horse"}}, ConsoleOptions{}, nil)
	require.NoError(t, err)
}
