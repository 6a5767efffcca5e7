package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// TestSQLiteFileOfAnotherUser runs lockctl as a user who may only read the files, in a directory like /tmp.
func TestSQLiteFileOfAnotherUser(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	if os.Getuid() != 0 {
		tier.Unavailable(t, "changing the user requires root")
	}
	const owner, other = 65533, 65534
	dir, err := os.MkdirTemp("", "lockctl-users-") // other users cannot traverse the parent of t.TempDir
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	require.NoError(t, os.Chmod(dir, 0o777|os.ModeSticky))
	installed, err := exec.LookPath("lockctl")
	require.NoError(t, err)
	require.NoError(t, exec.CommandContext(t.Context(), "install", "-m", "755", installed, filepath.Join(dir, "lockctl")).Run())
	url := "sqlite:locks.db?leases=true"
	command := func(user uint32, line string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "umask 022; "+line)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LOCKCTL_BACKEND="+url)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
		return cmd
	}
	expect := func(user uint32, line string, code int, text string) {
		t.Helper()
		cmd := command(user, line)
		out, err := cmd.CombinedOutput()
		if !errors.As(err, new(*exec.ExitError)) {
			require.NoError(t, err)
		}
		require.Equal(t, code, cmd.ProcessState.ExitCode(), "%s: %s", line, out)
		require.Regexp(t, text, string(out), line)
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil { // the owner may have just removed it
				require.NotEqualValues(t, other, info.Sys().(*syscall.Stat_t).Uid, "%s left %s", line, entry.Name())
			}
		}
	}
	expect(owner, "lockctl hold x -- true", cmdutil.ExitOK, "^$")
	expect(other, "lockctl ls", cmdutil.ExitDenied, "cannot read")
	expect(owner, "chmod 644 locks.db*", 0, "^$")
	expect(other, "lockctl hold x -- true", cmdutil.ExitDenied, `^lockctl: .*cannot write to \S+/locks.db: permission denied: .*\n$`)
	expect(other, "lockctl elect x -- true", cmdutil.ExitDenied, "cannot write to")
	expect(other, "lockctl ls", cmdutil.ExitOK, "^$")
	expect(other, "lockctl doctor", cmdutil.ExitCritical, "CRITICAL permissions\n  cannot write to")
	expect(owner, "mkdir private; mkdir -m 700 hidden; cp locks.db private; cp locks.db secret.db; chmod 600 secret.db", 0, "^$")
	expect(other, "lockctl --backend sqlite:private/new.db hold x -- true", cmdutil.ExitDenied, `cannot create files in \S+/private`)
	expect(other, "lockctl --backend sqlite:private/locks.db?leases=true ls", cmdutil.ExitOK, "^$")
	expect(other, "lockctl --backend sqlite:secret.db ls", cmdutil.ExitDenied, "cannot read")
	expect(other, "lockctl --backend sqlite:hidden/locks.db hold x -- true", cmdutil.ExitDenied, "permission denied")

	// The holder is killed, so the lock is only in the write-ahead log.
	expect(owner, "lockctl hold --ttl 1h x -- sh -c 'kill -9 $PPID'; true", 0, "")
	expect(other, "lockctl ls", cmdutil.ExitOK, "(?m)^x ")
	expect(other, "lockctl break x --yes --reason test", cmdutil.ExitDenied, "cannot write to")
	expect(owner, "LOCKCTL_RECORD=sqlite:history.db lockctl break x --yes --reason test", cmdutil.ExitOK, "")
	expect(other, "lockctl history --audit --record sqlite:history.db", cmdutil.ExitDenied, "cannot read")
	expect(owner, "chmod 644 history.db*", 0, "^$")
	expect(other, "lockctl history --audit --record sqlite:history.db", cmdutil.ExitOK, "test")
	expect(owner, "rm history.db-wal history.db-shm", 0, "")
	expect(other, "lockctl history --audit --record sqlite:history.db", cmdutil.ExitOK, "test")
	console := startLoggedCommand(t, command(other, "exec lockctl console --listen 127.0.0.1:0 --record sqlite:history.db"))
	console.awaitOutput(t, "history database: cannot write to history.db")
	console.kill()

	// The log comes and goes while the other user reads.
	watch := startLoggedCommand(t, command(other, "exec lockctl --backend 'sqlite:locks.db?poll=1ms' watch"))
	expect(owner, strings.Repeat("lockctl hold z -- true && ", soak.Or(20, 500))+"true", cmdutil.ExitOK, "^$")
	startLoggedCommand(t, command(owner, "exec lockctl hold last"))
	watch.awaitOutput(t, "last")

	// The same user can read the tables for recipes, but cannot create or write them.
	url = "sqlite:locks.db"
	expect(other, "lockctl set config 1", cmdutil.ExitDenied, `"lockctl schema"`)
	expect(owner, "lockctl set config 7", cmdutil.ExitOK, "")
	expect(other, "lockctl get config", cmdutil.ExitOK, "^7\n$")
	expect(other, "lockctl hold x -- true", cmdutil.ExitDenied, "cannot write to")
	watch.awaitOutput(t, "config")
	require.NotContains(t, watch.output(), "unreachable")
}
