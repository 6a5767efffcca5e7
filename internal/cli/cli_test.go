package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// run runs lockctl within this process.
func run(t *testing.T, env []string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	code, stdout, stderr, err := runInside(t.Context(), env, args)
	require.NoError(t, err)
	return code, stdout, stderr
}

// TestSecretInURL has passwords where the list of processes shows them: one in front of the server is
// refused, and of parameters that have always worked lockctl warns.
func TestSecretInURL(t *testing.T) {
	t.Parallel()
	nobody, free, err := reserve(0)
	require.NoError(t, err)
	t.Cleanup(free)
	for _, where := range []string{"postgres://" + nobody + "/db?password=secret", "postgres://" + nobody + "/db?sslpassword=secret"} {
		_, _, errs := run(t, nil, "ls", "--backend", where)
		require.Contains(t, errs, "process list")
		require.NotContains(t, errs, "secret")
		_, _, errs = run(t, []string{"LOCKCTL_BACKEND=" + where}, "ls")
		require.NotContains(t, errs, "process list")
	}
	for _, e := range []string{"etcd", "zk", "postgres", "mysql", "redis"} {
		where := e + "://ann:secret@" + nobody
		code, _, errs := run(t, nil, "ls", "--backend", where)
		require.Equal(t, cmdutil.ExitUsage, code)
		require.Contains(t, errs, "lockctl: --backend contains a password, which other users can see in the process list: set the URL in LOCKCTL_BACKEND")
		code, _, errs = run(t, []string{"LOCKCTL_BACKEND=" + where}, "ls")
		require.Equal(t, cmdutil.ExitUnavailable, code, errs)
		require.Equal(t, "lockctl: cannot reach "+nobody+": connection refused\n", errs)
	}
}

func TestEitherDay(t *testing.T) {
	t.Parallel()
	for _, expression := range []string{"0 3 */2 * 1", "0 3 1 * */2", "0 0 3 */2 * 1", "CRON_TZ=Europe/Berlin 0 3 */2 * 1"} {
		require.Contains(t, eitherDay(expression), "crontab(5)", expression)
	}
	for _, expression := range []string{"", "@daily", "0 3 * * 1", "0 3 */2 * *", "0 3 13 * 5", "0 3 ? * 1", "*/5 * * * *"} {
		require.Empty(t, eitherDay(expression), expression)
	}
}

func TestMainFunction(t *testing.T) {
	t.Parallel()
	code, out, errs := run(t, nil, "version")
	require.Zero(t, code)
	require.Contains(t, out, "lockctl ")
	require.Empty(t, errs)
	code, out, errs = run(t, []string{"LOCKCTL_BACKEND=what\x1b[2J://x"}, "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Empty(t, out)
	require.Equal(t, "lockctl: backend URL must begin with dynamodb:, etcd:, k8s:, mysql:, postgres:, postgresql:, redis:, rediss:, redlock:, redlocks:, sqlite: or zk:\n", errs)
}

func TestErrorIsOneLineAndHarmless(t *testing.T) {
	t.Parallel()
	_, _, errs := run(t, nil, "nope\nx\x1b[2J\u202e")
	require.Equal(t, 1, strings.Count(errs, "\n"))
	require.NotContains(t, errs, "\x1b")
	require.NotContains(t, errs, "\u202e")
}

func TestNamedBackends(t *testing.T) {
	t.Parallel()
	code, _, errs := run(t, nil, "console", "--backend", "a=etcd://h", "--backend", "a=zk://h")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, errs, `duplicate backend name "a"`)
	code, _, errs = run(t, nil, "ls", "--backend", "prod=etcd://u:s3cret@h")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, errs, "--backend contains a password")
	code, _, errs = run(t, []string{"LOCKCTL_BACKEND=prod=what://h"}, "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, errs, "backend URL must begin with")
}

func TestJobTexts(t *testing.T) {
	t.Parallel()
	tick := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	at, err := backend.Parse("etcd://h:1?user=u")
	require.NoError(t, err)
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	for want, e := range map[string]job.Event{
		"etcd://h:1 is unreachable, retrying: gone":                   {Kind: job.Unreachable, Err: errors.New("gone")},
		`job "x": skipped 1 tick, most recently 2026-03-01T03:00:00Z`: {Kind: job.Skipped, Skipped: 1, Tick: tick},
		`job "x": tick 2026-03-01T03:00:00Z was abandoned by h; will retry`: {
			Kind: job.Ended, Again: true, Attempt: job.Attempt{Tick: tick, By: recipes.Owner{Program: "h"}, Outcome: job.Abandoned},
		},
	} {
		e.Name = "x"
		text, important := describeJobEvent(at, e)
		require.Equal(t, want, text)
		require.True(t, important)
		require.NotEmpty(t, newJobEventJSON(&backend.Conn{Backend: at, Client: client}, e).Type)
	}
}

func TestHoldArguments(t *testing.T) {
	t.Parallel()
	never := func(string) bool { return false }
	o := holdOptions{}
	require.NoError(t, o.parse([]string{"x", "cmd", "-v"}, 1, never))
	require.Equal(t, []string{"cmd", "-v"}, o.Command)
	require.Equal(t, "hold", o.Subcommand)
	require.NoError(t, o.parse([]string{"x"}, -1, never))
	require.Empty(t, o.Command)
	require.Error(t, o.parse([]string{"x", "cmd"}, -1, never))
	require.NoError(t, o.parse([]string{"y", "x", "cmd"}, 2, never))
	require.Equal(t, []string{"x", "y"}, o.Names)
	require.Equal(t, `locks "x", "y"`, o.what())
	require.Equal(t, []string{"cmd"}, o.Command)
	require.Error(t, o.parse([]string{"x", "y", "x", "cmd"}, 3, never))
	require.Error(t, o.parse([]string{"x", "y"}, 2, never))
	require.Error(t, o.parse([]string{"x", "y"}, -1, never))
	require.Error(t, o.parse([]string{"cmd"}, 0, never))
	require.Error(t, o.parse([]string{"x"}, 1, never))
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
