package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// run runs lockctl in the test process. See runInProcess.
func run(t *testing.T, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	code, stdout, stderr, err := runInProcess(t.Context(), env, args)
	require.NoError(t, err)
	return code, stdout, stderr
}

// TestPasswordInBackendFlag checks passwords that are visible in the process list. A password in the URL's user info is
// rejected. A password in a query parameter causes only a warning, for backward compatibility.
func TestPasswordInBackendFlag(t *testing.T) {
	t.Parallel()
	closedAddr, free, err := reservePort(0)
	require.NoError(t, err)
	t.Cleanup(free)
	for _, url := range []string{"postgres://" + closedAddr + "/db?password=secret", "postgres://" + closedAddr + "/db?sslpassword=secret"} {
		_, _, stderr := run(t, nil, "ls", "--backend", url)
		require.Contains(t, stderr, "process list")
		require.NotContains(t, stderr, "secret")
		_, _, stderr = run(t, []string{"LOCKCTL_BACKEND=" + url}, "ls")
		require.NotContains(t, stderr, "process list")
	}
	for _, scheme := range []string{"etcd", "zk", "postgres", "mysql", "redis"} {
		url := scheme + "://ann:secret@" + closedAddr
		code, _, stderr := run(t, nil, "ls", "--backend", url)
		require.Equal(t, cmdutil.ExitUsage, code)
		require.Contains(t, stderr, "lockctl: --backend contains a password, which other users can see in the process list: set the URL in LOCKCTL_BACKEND")
		code, _, stderr = run(t, []string{"LOCKCTL_BACKEND=" + url}, "ls")
		require.Equal(t, cmdutil.ExitUnavailable, code, stderr)
		require.Equal(t, "lockctl: cannot reach "+closedAddr+": connection refused\n", stderr)
	}
}

func TestMainSeparatesResultsFromErrors(t *testing.T) {
	t.Parallel()
	code, out, stderr := run(t, nil, "version")
	require.Zero(t, code)
	require.Contains(t, out, "lockctl ")
	require.Empty(t, stderr)
	code, out, stderr = run(t, []string{"LOCKCTL_BACKEND=what\x1b[2J://x"}, "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Empty(t, out)
	require.Equal(t, "lockctl: backend URL must begin with dynamodb:, etcd:, k8s:, mysql:, postgres:, postgresql:, redis:, rediss:, redlock:, redlocks:, sqlite: or zk:\n", stderr)
}

func TestErrorIsOneEscapedLine(t *testing.T) {
	t.Parallel()
	_, _, stderr := run(t, nil, "nope\nx\x1b[2J\u202e")
	require.Equal(t, 1, strings.Count(stderr, "\n"))
	require.NotContains(t, stderr, "\x1b")
	require.NotContains(t, stderr, "\u202e")
}

func TestNamedBackendsAreValidated(t *testing.T) {
	t.Parallel()
	code, _, stderr := run(t, nil, "console", "--backend", "a=etcd://h", "--backend", "a=zk://h")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, `duplicate backend name "a"`)
	code, _, stderr = run(t, nil, "ls", "--backend", "prod=etcd://u:s3cret@h")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "--backend contains a password")
	code, _, stderr = run(t, []string{"LOCKCTL_BACKEND=prod=what://h"}, "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "backend URL must begin with")
}
