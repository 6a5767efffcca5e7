package supervise_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/ptytest"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// startUnkillable starts an unprivileged runner for script, in which "unkillable SCRIPT" runs SCRIPT as another user
// through a setuid program. It waits until the runner has detected that process.
func startUnkillable(t *testing.T, script string, terminal *os.File) *exec.Cmd {
	t.Helper()
	setpriv, err := exec.LookPath("setpriv")
	if os.Getuid() != 0 || err != nil {
		tier.Unavailable(t, "changing the user requires root and setpriv")
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.Chmod(".", 0o777)) // for both users; the parent directory keeps others out
	for file, from := range map[string]string{"become": setpriv, "sudo": "/bin/sh"} {
		program, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, program, 0o755))
	}
	require.NoError(t, os.Chown("become", 65533, 0))
	require.NoError(t, os.Chmod("become", 0o755|os.ModeSetuid))
	var fs unix.Statfs_t
	if err := unix.Statfs(".", &fs); err != nil || fs.Flags&unix.ST_NOSUID != 0 {
		tier.Unavailable(t, "the file system does not support setuid programs")
	}
	t.Setenv("USER_ID", "65534")
	cmd := startRunner(t, strings.ReplaceAll(script, "unkillable", "./become --reuid=65533 sh -c"), terminal)
	waitForLog(t, "unkillable: ")
	return cmd
}

// waitForLog waits until the runner's standard error contains what.
func waitForLog(t *testing.T, what string) {
	t.Helper()
	waitFor(t, what, func() bool { return strings.Contains(readFile("err"), what) })
}

// createFile creates a file that other users can read.
func createFile(t *testing.T, file string) {
	t.Helper()
	require.NoError(t, os.WriteFile(file, []byte("x"), 0o644))
}

const untilFinish = "until test -e finish; do sleep 0.02; done; "

func TestUnkillableCommandIsReportedAndAwaited(t *testing.T) {
	for name, lost := range map[string]bool{"renewed": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			cmd := startUnkillable(t, "exec unkillable '"+untilFinish+"exit 3'", nil)
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			waitForLog(t, "not permitted to send SIGTERM")
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			createFile(t, "expiring")
			waitForLog(t, "cannot kill ")
			code := 3
			if lost {
				createFile(t, "expired")
				code = 77
			} else {
				require.NoError(t, os.Remove("expiring"))
				waitForLog(t, "renewed in time")
			}
			createFile(t, "finish")
			require.Equal(t, code, exitCode(t, cmd))
			for _, once := range []string{"unkillable: ", "SIGTERM", "cannot kill "} {
				require.Equal(t, 1, strings.Count(readFile("err"), once), once)
			}
			require.NotContains(t, readFile("err"), "sending")
		})
	}
}

// The script imitates sudo, which the runner could kill although it cannot kill its child.
func TestRelayIsSpared(t *testing.T) {
	cmd := startUnkillable(t, "./sudo -c \"trap 'echo x >asked' TERM; unkillable '"+untilFinish+"'; echo x >after\"; echo x >more", nil)
	createFile(t, "expiring")
	waitForLog(t, "cannot kill ")
	createFile(t, "finish")
	require.Equal(t, 77, exitCode(t, cmd))
	require.Equal(t, "x", readFile("asked"))
	require.Equal(t, "x", readFile("after"))
	require.Empty(t, readFile("more"), "the enclosing shell must be killed")
}

// The terminal can deliver the SIGINT that the runner is not permitted to forward.
func TestUnkillableCommandGetsTerminal(t *testing.T) {
	pty := ptytest.Open(t)
	cmd := startUnkillable(t, "exec unkillable 'trap \"exit 9\" INT; echo x >ready; while :; do sleep 0.02; done'", pty.Terminal)
	waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
	waitFor(t, "the command is in the foreground", func() bool { return pty.Foreground(t) != cmd.Process.Pid })
	pty.Type(t, "\x03") // Ctrl-C
	require.Equal(t, 9, exitCode(t, cmd))
}

func TestChangesUser(t *testing.T) {
	require.False(t, supervise.ChangesUser("/bin/sh", nil))
	require.False(t, supervise.ChangesUser("missing/sudo", nil))
	if su, err := exec.LookPath("su"); err == nil {
		require.Equal(t, os.Getuid() != 0, supervise.ChangesUser(su, nil))
	}
}
