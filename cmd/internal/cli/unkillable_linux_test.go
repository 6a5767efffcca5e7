package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestUnkillableWarningPrecedesAcquisition runs a setuid program, like sudo, as an unprivileged user. The backend is
// inaccessible, so the warning can appear only if it is logged before the lock is acquired.
func TestUnkillableWarningPrecedesAcquisition(t *testing.T) {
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
	cmd := exec.CommandContext(t.Context(), setpriv, "--reuid=65534", "--clear-groups", "./lockctl", "--backend", "sqlite:missing/locks.db", "hold", "x", "--", "./sudo")
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.Error(t, err)
	require.Equal(t, cmdutil.ExitDenied, cmd.ProcessState.ExitCode(), "%s", out)
	lines := strings.Split(string(out), "\n")
	require.Contains(t, lines[0], "cannot kill processes started by ./sudo (owned by another user)")
	require.Equal(t, 1, strings.Count(string(out), "owned by another user"))
}
