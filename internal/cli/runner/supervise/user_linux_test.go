package supervise_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/internal/cli/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/ptytest"
)

// startImmune has a runner of an ordinary user run a script in which "immune SCRIPT" runs another as
// somebody else. For that it has a set-uid program. It waits until the runner has seen that.
func startImmune(t *testing.T, script string, terminal *os.File) *exec.Cmd {
	t.Helper()
	setpriv, err := exec.LookPath("setpriv")
	if os.Getuid() != 0 || err != nil {
		t.Skip("can't change the user")
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.Chmod(".", 0o777)) // for both users; others don't get this far
	for file, from := range map[string]string{"become": setpriv, "sudo": "/bin/sh"} {
		program, err := os.ReadFile(from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, program, 0o755))
	}
	require.NoError(t, os.Chown("become", 65533, 0))
	require.NoError(t, os.Chmod("become", 0o755|os.ModeSetuid))
	var fs unix.Statfs_t
	if err := unix.Statfs(".", &fs); err != nil || fs.Flags&unix.ST_NOSUID != 0 {
		t.Skip("no set-uid programs here")
	}
	t.Setenv("USER_ID", "65534")
	cmd := start(t, strings.ReplaceAll(script, "immune", "./become --reuid=65533 sh -c"), terminal)
	says(t, "immune: ")
	return cmd
}

// says waits until the runner says something.
func says(t *testing.T, what string) {
	t.Helper()
	waitFor(t, what, func() bool { return strings.Contains(read("err"), what) })
}

// create makes a file that other users can read.
func create(t *testing.T, file string) {
	t.Helper()
	require.NoError(t, os.WriteFile(file, []byte("x"), 0o644))
}

const untilFinish = "until test -e finish; do sleep 0.02; done; "

// TestImmuneCommand has a command that can neither be signalled nor ended.
func TestImmuneCommand(t *testing.T) {
	for name, lost := range map[string]bool{"renewed": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			cmd := startImmune(t, "exec immune '"+untilFinish+"exit 3'", nil)
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			says(t, "not permitted to send SIGTERM")
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			create(t, "expiring")
			says(t, "cannot kill ")
			code := 3
			if lost {
				create(t, "expired")
				code = 77
			} else {
				require.NoError(t, os.Remove("expiring"))
				says(t, "renewed in time")
			}
			create(t, "finish")
			require.Equal(t, code, exitCode(t, cmd))
			for _, once := range []string{"immune: ", "SIGTERM", "cannot kill "} {
				require.Equal(t, 1, strings.Count(read("err"), once), once)
			}
			require.NotContains(t, read("err"), "sending")
		})
	}
}

// TestRelayIsSpared has a program as sudo is: it may be killed, and what it has started may not.
func TestRelayIsSpared(t *testing.T) {
	cmd := startImmune(t, "./sudo -c \"trap 'echo x >asked' TERM; immune '"+untilFinish+"'; echo x >after\"; echo x >more", nil)
	create(t, "expiring")
	says(t, "cannot kill ")
	create(t, "finish")
	require.Equal(t, 77, exitCode(t, cmd))
	require.Equal(t, "x", read("asked"))
	require.Equal(t, "x", read("after"))
	require.Empty(t, read("more"), "the shell around it was ended")
}

// TestImmuneCommandAtTerminal has the terminal do what the runner may not.
func TestImmuneCommandAtTerminal(t *testing.T) {
	pty := ptytest.Open(t)
	cmd := startImmune(t, "exec immune 'trap \"exit 9\" INT; echo x >ready; while :; do sleep 0.02; done'", pty.Terminal)
	waitFor(t, "the command runs", func() bool { return read("ready") != "" })
	waitFor(t, "it has the terminal", func() bool { return pty.Foreground(t) != cmd.Process.Pid })
	pty.Type(t, "\x03") // Ctrl-C
	require.Equal(t, 9, exitCode(t, cmd))
}

func TestChangesUser(t *testing.T) {
	require.False(t, supervise.ChangesUser("/bin/sh"))
	require.False(t, supervise.ChangesUser("missing/sudo"))
	if su, err := exec.LookPath("su"); err == nil {
		require.Equal(t, os.Getuid() != 0, supervise.ChangesUser(su))
	}
}
