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

	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// newGroupScripts start a worker outside the command's process group, and write its PID to the file "pid".
var newGroupScripts = map[string]string{
	"timeout":     `timeout 1000 sh -c 'echo $$ >pid; exec sleep 1000'; exit 5`,
	"job control": `exec bash -c 'set -m; sleep 1000 & echo $! >pid; wait; exit 5'`,
	"orphan":      `exec bash -c 'set -m; sh -c "echo \$\$ >pid; exec sleep 1000" & until test -s pid; do sleep 0.02; done'`,
	"tree":        `(sh -c 'timeout 1000 sh -c "(echo \$\$ >pid; exec sleep 1000) & wait"; :'; :) & wait; exit 5`,
}

// isDead reports whether a process has exited, even if it has not been reaped.
func isDead(pid string) bool { return procState(pid) == "" || procState(pid) == "Z" }

// startWorker starts a runner in a temporary directory, and waits for script to write a worker's PID to the file "pid".
func startWorker(t *testing.T, script string) (cmd *exec.Cmd, pid string) {
	t.Helper()
	t.Chdir(t.TempDir())
	cmd = startRunner(t, script, nil)
	waitFor(t, "the worker runs", func() bool { return readFile("pid") != "" })
	pid = readFile("pid")
	t.Cleanup(func() {
		if number, err := strconv.Atoi(pid); err == nil && t.Failed() {
			_ = syscall.Kill(number, syscall.SIGKILL) // the failure may have left it running
		}
	})
	return cmd, pid
}

// waitTracked waits until the runner logs that it is waiting for an orphan. By then, the watcher knows the orphan too.
func waitTracked(t *testing.T, pid string) {
	t.Helper()
	waitFor(t, "the runner knows the process", func() bool { return strings.Contains(readFile("err"), "("+pid+")") })
}

func TestSignalReachesEveryGroup(t *testing.T) {
	for name, script := range newGroupScripts {
		t.Run(name, func(t *testing.T) {
			cmd, pid := startWorker(t, script)
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			_ = cmd.Wait()
			require.True(t, isDead(pid), "the runner ended before the worker")
		})
	}
}

func TestLossTerminatesEveryGroup(t *testing.T) {
	cmd, pid := startWorker(t, `trap '' TERM; `+newGroupScripts["timeout"])
	require.NoError(t, os.WriteFile("expired", []byte("x"), 0o600))
	require.Equal(t, 76, exitCode(t, cmd))
	require.True(t, isDead(pid), "the runner ended before the worker")
}

func TestKillingRunnerKillsDescendants(t *testing.T) {
	scripts := map[string]string{
		"command":      "echo $$ >pid; exec sleep 1000",
		"another user": "echo $$ >pid; exec setpriv --reuid=65534 --clear-groups sleep 1000",
		"its child":    "setpriv --reuid=65534 --clear-groups sh -c 'sleep 1000 & echo $!; wait' >pid",
	}
	for name, script := range newGroupScripts {
		scripts[name] = script
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(script, "setpriv") && (os.Getuid() != 0 || exec.Command("setpriv", "--version").Run() != nil) {
				tier.Unavailable(t, "changing the user requires root and setpriv")
			}
			cmd, pid := startWorker(t, script)
			if strings.Contains(script, "exec setpriv") {
				waitFor(t, "the workerer has changed its user", func() bool { return strings.Contains(readFile("/proc/"+pid+"/status"), "Uid:\t65534") })
			}
			if name == "orphan" {
				waitTracked(t, pid)
			}
			require.NoError(t, cmd.Process.Kill())
			waitFor(t, "the worker is dead", func() bool { return isDead(pid) })
		})
	}
}

func TestDaemonIsSupervisedOnlyWithAllProcesses(t *testing.T) {
	const script = "setsid sh -c 'echo $$ >pid; exec sleep 1000' & until test -s pid; do sleep 0.02; done; exit 3"
	t.Run("left alone", func(t *testing.T) {
		cmd, pid := startWorker(t, script)
		require.Equal(t, 3, exitCode(t, cmd))
		require.False(t, isDead(pid))
		number, err := strconv.Atoi(pid)
		require.NoError(t, err)
		require.NoError(t, syscall.Kill(number, syscall.SIGKILL))
	})
	t.Run("included", func(t *testing.T) {
		t.Setenv("ALL", "1")
		cmd, pid := startWorker(t, script)
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait()
		require.True(t, isDead(pid), "the runner ended before the daemon")
	})
	t.Run("killed", func(t *testing.T) {
		t.Setenv("ALL", "1")
		cmd, pid := startWorker(t, script)
		waitTracked(t, pid)
		require.NoError(t, cmd.Process.Kill())
		waitFor(t, "the daemon is dead", func() bool { return isDead(pid) })
	})
}

// The command's signal handler cleans up in a new process group.
func TestProcessStartedBySignalHandlerIsNotSignaled(t *testing.T) {
	cmd, _ := startWorker(t, `trap 'timeout 100 sh -c "sleep 0.1; echo x >clean"; exit 4' TERM
		echo $$ >pid; while :; do sleep 0.01; done`)
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 4, exitCode(t, cmd))
	require.Equal(t, "x", readFile("clean"))
}

// Only the inner runner may signal its command.
func TestNestedRunnerDeliversSignalOnce(t *testing.T) {
	t.Setenv("SCRIPT", `trap 'echo x >>got' USR1; trap 'exit 6' TERM; echo $$ >pid; while :; do sleep 0.01; done`)
	cmd, _ := startWorker(t, runnerEnv+`="$SCRIPT" exec `+testBinary(t))
	for _, want := range []string{"x", "x\nx", "x\nx\nx"} {
		require.NoError(t, cmd.Process.Signal(syscall.SIGUSR1))
		waitFor(t, "the signal arrives", func() bool { return len(readFile("got")) >= len(want) })
		require.Equal(t, want, readFile("got"))
	}
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 6, exitCode(t, cmd))
	require.Equal(t, "x\nx\nx", readFile("got"))
}

// A shell starts a background job and then execs the runner, which inherits the job.
func TestPreexistingChildrenAreIgnored(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		tier.Unavailable(t, "bash is not installed")
	}
	t.Chdir(t.TempDir())
	cmd := exec.Command("bash", "-c", "set -m; sleep 1000 & echo $! >pid; "+runnerEnv+"='exit 7' exec "+testBinary(t))
	require.NoError(t, cmd.Start())
	require.Equal(t, 7, exitCode(t, cmd))
	pid, err := strconv.Atoi(readFile("pid"))
	require.NoError(t, err)
	require.False(t, isDead(readFile("pid")))
	require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
}

func TestWatcherIsIsolatedAndExitsWithRunner(t *testing.T) {
	t.Chdir(t.TempDir())
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	cmd := exec.Command(testBinary(t))
	cmd.Env = append(os.Environ(), runnerEnv+"=exec 3>&-; echo $$ >pid; until test -e go; do sleep 0.02; done")
	cmd.ExtraFiles = []*os.File{w} // like a descriptor that a shell has redirected
	require.NoError(t, cmd.Start())
	require.NoError(t, w.Close())
	waitFor(t, "the command runs", func() bool { return readFile("pid") != "" })

	var watcher string
	lists, err := filepath.Glob("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/task/*/children")
	require.NoError(t, err)
	for _, list := range lists {
		for _, child := range strings.Fields(readFile(list)) {
			if child != readFile("pid") {
				require.Empty(t, watcher, "the runner has more than one extra child")
				watcher = child
			}
		}
	}
	require.NotEmpty(t, watcher)
	number, err := strconv.Atoi(watcher)
	require.NoError(t, err)
	inherited, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(r.Fd())))
	require.NoError(t, err)
	files, err := filepath.Glob("/proc/" + watcher + "/fd/*")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		target, _ := os.Readlink(file) // the Go runtime opens and closes files while it starts
		require.NotEqual(t, inherited, target, "the watcher must not inherit the descriptor")
	}
	require.NoError(t, syscall.Kill(-number, syscall.SIGTERM), "the watcher must lead its own group")

	require.NoError(t, os.WriteFile("go", nil, 0o600))
	require.Zero(t, exitCode(t, cmd))
	require.Empty(t, procState(watcher), "the watcher must exit with the runner")
}

// The script waits for any of many children in separate groups. It must not reach its next line.
func TestParentsAreSignaledFirst(t *testing.T) {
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
