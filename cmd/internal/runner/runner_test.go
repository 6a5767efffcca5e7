package runner

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestCommandEnvReplacesOuterLeaseVariables(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	defer client.Close()
	mutex, err := client.Mutex("x", nil)
	require.NoError(t, err)
	hold, err := mutex.Lock(t.Context())
	require.NoError(t, err)
	outer := []string{"A=1", "LOCKCTL_TERM=of an outer lead", "LOCKCTL_TOKEN=of an outer hold", "LOCKCTL_NAMED=kept", "LOCKCTL_BACKEND=kept", "LOCKCTL_PIDS=7 8"}
	r := Runner{Env: &cmdutil.Env{Environ: outer}, Conn: &backend.Conn{Client: client}}
	env := r.commandEnv(Lease{Lease: backend.Locks{Held: hold, Holds: []backend.Hold{hold}}, Env: []string{"LOCKCTL_NAME=x", "LOCKCTL_TOKEN=7"}})
	require.Equal(t, []string{
		"A=1", "LOCKCTL_NAMED=kept", "LOCKCTL_BACKEND=kept",
		"LOCKCTL_NAME=x", "LOCKCTL_TOKEN=7",
		"LOCKCTL_OWNER=" + client.Owner().String(), fmt.Sprintf("LOCKCTL_PIDS=7 8 %d", os.Getpid()),
	}, env[:7])
	require.Equal(t, fmt.Sprintf("LOCKCTL_SESSIONS=%d:%s", os.Getpid(), hold.SessionID()), env[8])
	require.Len(t, env, 9)
}

func TestLossIsRewordedOnLeaseStore(t *testing.T) {
	t.Parallel()
	lost := cmdutil.WithCode(cmdutil.ExitLost, &recipes.LostError{Name: "x"})
	err := (&Runner{Conn: &backend.Conn{}}).rewordError(lost)
	require.EqualError(t, err, `lock "x" lost: the lease no longer exists (it was broken or has expired)`)
	require.Equal(t, cmdutil.ExitLost, cmdutil.ExitCode(err))
	etcd, _ := backend.Parse("etcd://h")
	require.Same(t, lost, (&Runner{Conn: &backend.Conn{Backend: etcd}}).rewordError(lost))
}

func TestExplainMaxHold(t *testing.T) {
	t.Parallel()
	message, deadline := supervise.ErrExpiring.Error(), Unlimited{}.Deadline()
	require.Equal(t, "--max-hold is about to be reached", Lease{Lease: Unlimited{}, MaxHold: time.Minute, MaxHoldAt: deadline}.explain(message))
	require.Equal(t, message, Lease{Lease: Unlimited{}, MaxHold: time.Minute, MaxHoldAt: deadline.Add(time.Hour)}.explain(message), "a renewal was missed")
	require.Equal(t, message, Lease{Lease: Unlimited{}}.explain(message))
}

func TestUnkillableCommandIsReportedOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		command, env, want string
	}{
		{"sudo", "", "sudo lockctl queue take … -- …"},
		{"./run.sh", "LOCKCTL_BACKEND=etcd://h", "sudo --preserve-env=LOCKCTL_BACKEND lockctl queue take … -- …"},
		{"/usr/bin/doas", "LOCKCTL_BACKEND=etcd://h", "doas env LOCKCTL_BACKEND=… lockctl queue take … -- …"},
		{"su", "", "su -c 'lockctl queue take … -- …'"},
	} {
		errs, err := os.Create(t.TempDir() + "/err")
		require.NoError(t, err)
		defer errs.Close()
		r := Runner{Env: &cmdutil.Env{Environ: []string{c.env}, Stderr: errs}, warnedUnkillable: new(sync.Once)}
		r.Subcommand, r.Command = "queue take", []string{c.command}
		r.warnUnkillable("sleep (7)")
		r.warnUnkillable("sleep (8)")
		text, err := os.ReadFile(errs.Name())
		require.NoError(t, err)
		require.Equal(t, "lockctl: cannot kill sleep (7) (owned by another user), so the command may keep running if the hold is lost;"+
			" run lockctl as that user instead: "+c.want+"\n", string(text))
	}
}

func TestJobLink(t *testing.T) {
	t.Parallel()
	github := []string{"GITHUB_SERVER_URL=https://github.com", "GITHUB_REPOSITORY=ann/shop", "GITHUB_RUN_ID=7"}
	for want, env := range map[string][]string{
		"":                          {"BUILD_URL=", "GITHUB_SERVER_URL=https://github.com", "CI_JOB_URL=none", "HOME=/"},
		"https://gitlab.com/j/1":    {"CI_JOB_URL=https://gitlab.com/j/1", "BUILD_URL=https://ci/2"},
		"https://ci.example/7/":     {"BUILD_URL=https://ci.example/7/"},
		"https://buildkite.com/b#j": {"BUILDKITE_BUILD_URL=https://buildkite.com/b", "BUILDKITE_JOB_ID=j"},
		"https://logs.example/x":    append([]string{"LOCKCTL_LINK=https://logs.example/x"}, github...),
		"https://github.com/ann/shop/actions/runs/7":          github,
		"https://dev.azure.com/a/p/_build/results?buildId=12": {"SYSTEM_COLLECTIONURI=https://dev.azure.com/a/", "SYSTEM_TEAMPROJECT=p", "BUILD_BUILDID=12"},
	} {
		require.Equal(t, want, jobLink(&cmdutil.Env{Environ: env}))
	}
}

func TestAcquireRejoinsOnlyAfterOutage(t *testing.T) {
	t.Parallel()
	client, err := memory.Open(memory.NewServer(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = null.Close() })

	refused := fmt.Errorf("no space: %w", recipes.ErrUnavailable)
	outage := &recipes.LostError{Name: "x", Reason: recipes.LostExpired, Err: recipes.ErrUnavailable}
	broken := &recipes.LostError{Name: "x", Reason: recipes.LostBroken, By: recipes.Owner{Program: "ann"}, Why: "test"}
	for name, c := range map[string]struct {
		outcomes []error // results of successive waits; the last one repeats
		timeout  time.Duration
		want     int    // exit code
		text     string // expected in the error message
	}{
		"refused at first":    {outcomes: []error{refused, nil}, want: cmdutil.ExitUnavailable, text: "no space"},
		"outage":              {outcomes: []error{outage, refused, nil}, want: cmdutil.ExitOK},
		"outage for too long": {outcomes: []error{outage}, timeout: time.Second, want: cmdutil.ExitUnavailable, text: `lock "x": timed out after 1s because the backend is unreachable`},
		"broken":              {outcomes: []error{broken, nil}, want: cmdutil.ExitNotAcquired, text: `lock "x": removed from the wait queue by ann: test`},
		"broken later":        {outcomes: []error{outage, broken, nil}, want: cmdutil.ExitNotAcquired, text: "removed from the wait queue by ann"},
		"denied later":        {outcomes: []error{outage, recipes.ErrDenied}, want: cmdutil.ExitDenied, text: "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &Runner{Env: &cmdutil.Env{Stderr: null}, Conn: &backend.Conn{Client: client, Recipes: client}, Options: Options{Timeout: c.timeout}}
			tries := 0
			_, err := Acquire(t.Context(), r, `lock "x"`, func(context.Context) (any, error) {
				tries++
				return nil, c.outcomes[min(tries, len(c.outcomes))-1]
			})
			require.Equal(t, c.want, cmdutil.ExitCode(err), "%v", err)
			if c.text != "" {
				require.ErrorContains(t, err, c.text)
			}
		})
	}
}
