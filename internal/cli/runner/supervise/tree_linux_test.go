package supervise_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/cli/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// groups are scripts whose work leaves the command's group. They write its process id to pid.
var groups = map[string]string{
	"timeout":     `timeout 1000 sh -c 'echo $$ >pid; exec sleep 1000'; exit 5`,
	"job control": `exec bash -c 'set -m; sleep 1000 & echo $! >pid; wait; exit 5'`,
	"orphan":      `exec bash -c 'set -m; sh -c "echo \$\$ >pid; exec sleep 1000" & until test -s pid; do sleep 0.02; done'`,
	"tree":        `(sh -c 'timeout 1000 sh -c "(echo \$\$ >pid; exec sleep 1000) & wait"; :'; :) & wait; exit 5`,
}

// dead reports whether a process has ended, whoever is to wait for it.
func dead(pid string) bool { return state(pid) == "" || state(pid) == "Z" }

// startWork is start, and waits for the script to write the process id of its work.
func startWork(t *testing.T, script string) (cmd *exec.Cmd, pid string) {
	t.Helper()
	t.Chdir(t.TempDir())
	cmd = start(t, script, nil)
	waitFor(t, "the work runs", func() bool { return read("pid") != "" })
	pid = read("pid")
	t.Cleanup(func() {
		if number, err := strconv.Atoi(pid); err == nil && t.Failed() {
			_ = syscall.Kill(number, syscall.SIGKILL) // it may be what should have ended
		}
	})
	return cmd, pid
}

// waitKnown waits until the runner says that it waits for a process which the command has left. Its
// watcher then knows it too.
func waitKnown(t *testing.T, pid string) {
	t.Helper()
	waitFor(t, "the runner knows the process", func() bool { return strings.Contains(read("err"), "("+pid+")") })
}

func TestSignalReachesEveryGroup(t *testing.T) {
	for name, script := range groups {
		t.Run(name, func(t *testing.T) {
			cmd, pid := startWork(t, script)
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			_ = cmd.Wait()
			require.True(t, dead(pid), "the runner ended before the work")
		})
	}
}

func TestLossEndsEveryGroup(t *testing.T) {
	cmd, pid := startWork(t, `trap '' TERM; `+groups["timeout"])
	require.NoError(t, os.WriteFile("expired", []byte("x"), 0o600))
	require.Equal(t, 76, exitCode(t, cmd))
	require.True(t, dead(pid), "the runner ended before the work")
}

func TestKilledRunnerTakesTheWorkAlong(t *testing.T) {
	scripts := map[string]string{
		"command":      "echo $$ >pid; exec sleep 1000",
		"another user": "echo $$ >pid; exec setpriv --reuid=65534 --clear-groups sleep 1000",
		"its child":    "setpriv --reuid=65534 --clear-groups sh -c 'sleep 1000 & echo $!; wait' >pid",
	}
	for name, script := range groups {
		scripts[name] = script
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(script, "setpriv") && (os.Getuid() != 0 || exec.Command("setpriv", "--version").Run() != nil) {
				t.Skip("can't change the user")
			}
			cmd, pid := startWork(t, script)
			if strings.Contains(script, "exec setpriv") {
				waitFor(t, "it has changed its user", func() bool { return strings.Contains(read("/proc/"+pid+"/status"), "Uid:\t65534") })
			}
			if name == "orphan" {
				waitKnown(t, pid)
			}
			require.NoError(t, cmd.Process.Kill())
			waitFor(t, "the work is dead", func() bool { return dead(pid) })
		})
	}
}

// TestOwnSession has the command start a daemon.
func TestOwnSession(t *testing.T) {
	const script = "setsid sh -c 'echo $$ >pid; exec sleep 1000' & until test -s pid; do sleep 0.02; done; exit 3"
	t.Run("left alone", func(t *testing.T) {
		cmd, pid := startWork(t, script)
		require.Equal(t, 3, exitCode(t, cmd))
		require.False(t, dead(pid))
		number, err := strconv.Atoi(pid)
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(number, syscall.SIGKILL))
	})
	t.Run("included", func(t *testing.T) {
		t.Setenv("ALL", "1")
		cmd, pid := startWork(t, script)
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait()
		require.True(t, dead(pid), "the runner ended before the daemon")
	})
	t.Run("killed", func(t *testing.T) {
		t.Setenv("ALL", "1")
		cmd, pid := startWork(t, script)
		waitKnown(t, pid)
		require.NoError(t, cmd.Process.Kill())
		waitFor(t, "the daemon is dead", func() bool { return dead(pid) })
	})
}

// TestAnswerToASignalIsNotSignalled has the command clean up in a group that it makes then.
func TestAnswerToASignalIsNotSignalled(t *testing.T) {
	cmd, _ := startWork(t, `trap 'timeout 100 sh -c "sleep 0.1; echo x >clean"; exit 4' TERM
		echo $$ >pid; while :; do sleep 0.01; done`)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 4, exitCode(t, cmd))
	require.Equal(t, "x", read("clean"))
}

// TestNestedRunnerForwards has a runner run a runner, which alone signals its command.
func TestNestedRunnerForwards(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	t.Setenv("SCRIPT", `trap 'echo x >>got' USR1; trap 'exit 6' TERM; echo $$ >pid; while :; do sleep 0.01; done`)
	cmd, _ := startWork(t, asRunner+`="$SCRIPT" exec `+self)
	for _, want := range []string{"x", "x\nx", "x\nx\nx"} {
		require.NoError(t, cmd.Process.Signal(syscall.SIGUSR1))
		waitFor(t, "the signal arrives", func() bool { return len(read("got")) >= len(want) })
		require.Equal(t, want, read("got"))
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 6, exitCode(t, cmd))
	require.Equal(t, "x\nx\nx", read("got"))
}

// TestChildrenOfBefore has a shell become the runner, with a job of its own.
func TestChildrenOfBefore(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("no bash")
	}
	self, err := os.Executable()
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	cmd := exec.Command("bash", "-c", "set -m; sleep 1000 & echo $! >pid; "+asRunner+"='exit 7' exec "+self)
	require.NoError(t, cmd.Start())
	require.Equal(t, 7, exitCode(t, cmd))
	pid, err := strconv.Atoi(read("pid"))
	require.NoError(t, err)
	require.False(t, dead(read("pid")))
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
}

// TestWatcher looks at the process that ends the work when the runner is killed.
func TestWatcher(t *testing.T) {
	t.Chdir(t.TempDir())
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), asRunner+"=exec 3>&-; echo $$ >pid; until test -e go; do sleep 0.02; done")
	cmd.ExtraFiles = []*os.File{w} // as shells hand on what they redirect
	require.NoError(t, cmd.Start())
	require.NoError(t, w.Close())
	waitFor(t, "the command runs", func() bool { return read("pid") != "" })

	var watcher string
	lists, err := filepath.Glob("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/task/*/children")
	require.NoError(t, err)
	for _, list := range lists {
		for _, child := range strings.Fields(read(list)) {
			if child != read("pid") {
				require.Empty(t, watcher, "one process is enough")
				watcher = child
			}
		}
	}
	require.NotEmpty(t, watcher)
	number, err := strconv.Atoi(watcher)
	require.NoError(t, err)
	waitFor(t, "it has no file of others, nor one of its own libraries any more", func() bool {
		files, err := os.ReadDir("/proc/" + watcher + "/fd")
		return err == nil && len(files) == 3
	})
	require.NoError(t, syscall.Kill(-number, syscall.SIGTERM), "it has a group of its own")

	require.NoError(t, os.WriteFile("go", nil, 0o600))
	require.Zero(t, exitCode(t, cmd))
	require.Empty(t, state(watcher), "it ends with the runner")
}

// TestParentsAreSignalledFirst has a script wait for any of many children in groups of their own.
func TestParentsAreSignalledFirst(t *testing.T) {
	for range 5 {
		t.Chdir(t.TempDir())
		signals := make(chan os.Signal, 1)
		c := shell(`exec bash -c 'set -m; for i in {1..40}; do sleep 600 & done; : >ready; wait -n; : >next' 2>/dev/null`, time.Second)
		c.Signals = signals
		go func() {
			defer func() { signals <- syscall.SIGTERM }()
			testwait.Eventually(t, "the children", func() bool { _, err := os.Stat("ready"); return err == nil })
		}()
		_, err := supervise.Run(newLease(time.Hour), c)
		require.NoError(t, err)
		require.NoFileExists(t, "next")
	}
}
