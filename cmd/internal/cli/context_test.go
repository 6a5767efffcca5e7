package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// withContext returns the environment of a user whose current context is "prod". {secret} in args is a file that
// contains "s3cret".
func withContext(t *testing.T, args ...string) []string {
	t.Helper()
	dir := t.TempDir()
	secret := filepath.Join(dir, "a secret & more")
	require.NoError(t, os.WriteFile(secret, []byte("s3cret\n"), 0o600))
	if i := slices.Index(args, "{secret}"); i >= 0 {
		args[i] = secret
	}
	env := []string{"XDG_CONFIG_HOME=" + dir}
	code, _, stderr := run(t, env, append([]string{"context", "add", "prod", "--use"}, args...)...)
	require.Zero(t, code, stderr)
	return slices.Clip(env)
}

func TestContextConsole(t *testing.T) {
	t.Parallel()
	serve := func(name string) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Error(w, name+" got <"+r.Header.Get("Authorization")+">", http.StatusForbidden)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	own, other := serve("own"), serve("other")
	env := withContext(t, "sqlite:"+filepath.Join(t.TempDir(), "locks.db"), "--console", own, "--console-token-file", "{secret}")
	for _, c := range []struct{ variable, command, want string }{
		{"", "problems", "own got <Bearer s3cret>"},
		{"", "history", "own got <Bearer s3cret>"},
		{"", "stats --context prod", "own got <Bearer s3cret>"},
		{"LOCKCTL_CONSOLE_TOKEN=mine", "problems", "own got <Bearer mine>"},
		{"LOCKCTL_CONSOLE=" + other, "problems", "other got <>"},
		{"LOCKCTL_RECORD=" + other, "history", "other got <>"},
		{"", "problems --console " + other, "other got <>"},
		{"LOCKCTL_CONSOLE=" + other, "problems --context prod", "select different consoles"},
		{"LOCKCTL_CONSOLE=" + own + "/", "problems --context prod", "own got <Bearer s3cret>"},
	} {
		_, _, stderr := run(t, append(env, c.variable), strings.Fields(c.command)...)
		require.Contains(t, stderr, c.want, "%s %s", c.variable, c.command)
	}
}

// TestContextConflictsOnParameters checks URLs that differ only in a parameter that selects other locks.
func TestContextConflictsOnParameters(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), "locks.db")
	env := withContext(t, url)
	for query, want := range map[string]int{"?ttl=5s": cmdutil.ExitOK, "?table=other": cmdutil.ExitUsage} {
		code, _, stderr := run(t, append(env, "LOCKCTL_BACKEND="+url+query), "ls", "--context", "prod")
		require.Equal(t, want, code, stderr)
	}
}
