package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestUnkillableCommandIsRefused runs a setuid program, like sudo, as an unprivileged user. The backend is
// inaccessible, so a command that is accepted fails with another exit code.
func TestUnkillableCommandIsRefused(t *testing.T) {
	t.Parallel()
	setpriv, err := exec.LookPath("setpriv")
	if os.Getuid() != 0 || err != nil {
		tier.Unavailable(t, "changing the user requires root and setpriv")
	}
	dir := t.TempDir() // other users cannot traverse its parent, so the command uses relative paths
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil || fs.Flags&unix.ST_NOSUID != 0 {
		tier.Unavailable(t, "the file system does not support setuid programs")
	}
	lockctl, err := exec.LookPath("lockctl")
	require.NoError(t, err)
	require.NoError(t, exec.CommandContext(t.Context(), "cp", "-L", lockctl, filepath.Join(dir, "lockctl")).Run())
	sudo := filepath.Join(dir, "sudo")
	require.NoError(t, os.WriteFile(sudo, []byte("#!/bin/sh\n"), 0o755))
	require.NoError(t, os.Chown(sudo, 65533, 0))
	require.NoError(t, os.Chmod(sudo, 0o755|os.ModeSetuid))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte("@daily nobody true\n"), 0o644))
	const nobody, noKill = "--reuid=65534 --clear-groups", "--bounding-set -kill"
	for _, c := range []struct {
		as, args, refusal string
	}{
		{nobody, "hold x -- ./sudo", "started by ./sudo (owned by another user)"},
		{nobody, "job x --every 1m -- env A=b timeout 5s ./sudo", "LOCKCTL_CONFIG lockctl job"},
		{nobody, "queue take x -- sh -ec ./sudo", "--allow-unkillable"},
		{nobody, "hold x --allow-unkillable -- ./sudo", ""},
		{nobody, "hold x -- timeout 5s ls ./sudo", ""},
		{noKill, "elect x -- setpriv --reuid 65534 true", "CAP_KILL"},
		{noKill, "cron crontab --user-column", "CAP_KILL"},
		{noKill, "elect x -- setpriv --no-new-privs true", ""},
		{"--bounding-set +kill", "hold x -- ./sudo", ""},
	} {
		args := slices.Concat(strings.Fields(c.as), []string{"./lockctl", "--backend", "sqlite:missing/locks.db"}, strings.Fields(c.args))
		cmd := exec.CommandContext(t.Context(), setpriv, args...)
		cmd.Dir, cmd.Env = dir, []string{"PATH=/usr/bin:/bin", "LOCKCTL_CONFIG=" + os.DevNull}
		out, err := cmd.CombinedOutput()
		require.Error(t, err)
		require.Equal(t, c.refusal != "", strings.Contains(string(out), "cannot kill"), "%s: %s", c.args, out)
		if c.refusal != "" {
			require.Equal(t, cmdutil.ExitUsage, cmd.ProcessState.ExitCode(), "%s", out)
			require.Contains(t, string(out), c.refusal)
		}
	}
}

// TestInitExitsIfCommandIsUnkillable runs lockctl as PID 1 without CAP_KILL, both with and without a supervisor process.
func TestInitExitsIfCommandIsUnkillable(t *testing.T) {
	t.Parallel()
	tier.RealTime(t)
	container := strings.Fields("--pid --fork --mount-proc --kill-child setpriv --bounding-set -kill")
	if exec.CommandContext(t.Context(), "unshare", append(container, "true")...).Run() != nil {
		tier.Unavailable(t, "a PID namespace requires root, unshare and setpriv")
	}
	dir := t.TempDir()
	crontab := filepath.Join(dir, "crontab")
	require.NoError(t, os.WriteFile(crontab, []byte("HOME=/\n# lockctl: max-run=100ms\n@every 1s nobody sleep 600\n"), 0o644))
	for _, args := range []string{"hold x --max-hold 2s -- setpriv --reuid 65534 sleep 600", "cron " + crontab + " --user-column"} {
		lockctl := []string{"lockctl", "--backend", "sqlite:" + filepath.Join(dir, "locks.db")}
		cmd := exec.CommandContext(testwait.Context(t), "unshare", slices.Concat(container, lockctl, strings.Fields(args))...)
		out, _ := cmd.CombinedOutput()
		require.Equal(t, cmdutil.ExitLost, cmd.ProcessState.ExitCode(), "%s", out)
		require.Contains(t, string(out), "exiting as PID 1")
	}
}
