package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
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

func TestDescribeJobEvent(t *testing.T) {
	t.Parallel()
	tick := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	b, err := backend.Parse("etcd://h:1?user=u")
	require.NoError(t, err)
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	for want, e := range map[string]job.Event{
		"etcd://h:1 is unavailable, retrying: gone":                   {Kind: job.Unreachable, Err: errors.New("gone")},
		`job "x": skipped 1 tick, most recently 2026-03-01T03:00:00Z`: {Kind: job.Skipped, Skipped: 1, Tick: tick},
		`job "x": tick 2026-03-01T03:00:00Z was abandoned by h; will retry`: {
			Kind: job.Ended, Again: true, Attempt: job.Attempt{Tick: tick, By: recipes.Owner{Program: "h"}, Outcome: job.Abandoned},
		},
	} {
		e.Name = "x"
		text, important := describeJobEvent(b, e)
		require.Equal(t, want, text)
		require.True(t, important)
		require.NotEmpty(t, newJobEventJSON(&backend.Conn{Backend: b, Client: client}, e).Type)
	}
}

func TestHoldParsesNamesAndCommand(t *testing.T) {
	t.Parallel()
	noFlags := func(string) bool { return false }
	o := holdOptions{}
	require.NoError(t, o.parse([]string{"x", "cmd", "-v"}, 1, noFlags))
	require.Equal(t, []string{"cmd", "-v"}, o.Command)
	require.Equal(t, "hold", o.Subcommand)
	require.NoError(t, o.parse([]string{"x"}, -1, noFlags))
	require.Empty(t, o.Command)
	require.Error(t, o.parse([]string{"x", "cmd"}, -1, noFlags))
	require.NoError(t, o.parse([]string{"y", "x", "cmd"}, 2, noFlags))
	require.Equal(t, []string{"x", "y"}, o.Names)
	require.Equal(t, `locks "x", "y"`, o.what())
	require.Equal(t, []string{"cmd"}, o.Command)
	require.Error(t, o.parse([]string{"x", "y", "x", "cmd"}, 3, noFlags))
	require.Error(t, o.parse([]string{"x", "y"}, 2, noFlags))
	require.Error(t, o.parse([]string{"x", "y"}, -1, noFlags))
	require.Error(t, o.parse([]string{"cmd"}, 0, noFlags))
	require.Error(t, o.parse([]string{"x"}, 1, noFlags))
}

func TestLocksEnv(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("x", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)
	token := statejson.Token(hold.Token())
	require.Equal(t, []string{"LOCKCTL_NAMES=x", "LOCKCTL_TOKENS=" + token, "LOCKCTL_NAME=x", "LOCKCTL_TOKEN=" + token},
		locksEnv(backend.Locks{Holds: []backend.Hold{hold}}))
	require.Equal(t, []string{"LOCKCTL_NAMES=x\nx", "LOCKCTL_TOKENS=" + token + "\n" + token},
		locksEnv(backend.Locks{Holds: []backend.Hold{hold, hold}}))
}
