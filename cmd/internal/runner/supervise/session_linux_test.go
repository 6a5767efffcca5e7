package supervise_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
)

// Both scripts start a worker in another session. The first waits for it, as su does.
const (
	attachedWorker = `setsid sh -c 'sleep 1000 & echo $! >pid; wait'; exit 5`
	daemonWorker   = `(setsid sh -c 'echo $$ >daemon; exec sleep 1000' &); until test -s daemon; do sleep 0.01; done; mv daemon pid; exec sleep 1000`
)

func TestOtherSessionsEndWithTheLease(t *testing.T) {
	endings := map[string]func(*testing.T, *exec.Cmd){
		"loss":  func(t *testing.T, _ *exec.Cmd) { createFile(t, "expired") },
		"abort": func(t *testing.T, cmd *exec.Cmd) { require.NoError(t, cmd.Process.Signal(syscall.SIGUSR1)) },
		"kill":  func(t *testing.T, cmd *exec.Cmd) { require.NoError(t, cmd.Process.Kill()) },
	}
	for ending, end := range endings {
		for name, script := range map[string]string{"attached": attachedWorker, "daemon": daemonWorker} {
			t.Run(ending+"/"+name, func(t *testing.T) {
				t.Setenv("ABORT", "1")
				cmd, pid := startWorker(t, script)
				end(t, cmd)
				_ = cmd.Wait()
				if ending == "kill" {
					waitFor(t, "the watcher has killed the worker", func() bool { return isDead(pid) })
				}
				require.True(t, isDead(pid), "the runner ended before the worker")
			})
		}
	}
}

func TestSignalEndsAttachedSessionButNotDaemon(t *testing.T) {
	for script, dies := range map[string]bool{attachedWorker: true, daemonWorker: false} {
		cmd, pid := startWorker(t, script)
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait()
		require.Equal(t, dies, isDead(pid), script)
		if number, _ := strconv.Atoi(pid); !dies {
			require.NoError(t, syscall.Kill(number, syscall.SIGKILL))
		}
	}
}

// The runner is stopped, so it cannot report the orphan.
func TestWatcherFindsUnreportedOrphan(t *testing.T) {
	_, pid := startWorker(t, `kill -STOP $PPID; (setsid sh -c 'echo $$ >daemon; exec sleep 1000' &)
		until test -s daemon; do sleep 0.01; done; mv daemon pid; kill -KILL $PPID`)
	waitFor(t, "the watcher has killed the worker", func() bool { return isDead(pid) })
}

func TestStoppedRunnerLosesItsCommandAtTheDeadline(t *testing.T) {
	tier.RealTime(t)
	t.Setenv("LEASE", "1s")
	cmd, pid := startWorker(t, `sleep 1.5; `+attachedWorker) // which shows that renewals postpone the watcher
	require.NoError(t, cmd.Process.Signal(syscall.SIGSTOP))
	waitFor(t, "the watcher has killed the worker", func() bool { return isDead(pid) })
	require.NoError(t, cmd.Process.Signal(syscall.SIGCONT))
	require.Equal(t, 76, exitCode(t, cmd))
}

// As PID 1, the runner inherits the orphans of "docker exec" too. This test's imitation differs in its environment.
func TestInitSparesUnrelatedOrphans(t *testing.T) {
	container := []string{"--pid", "--fork", "--mount-proc", "--kill-child"}
	if exec.Command("unshare", append(container, "true")...).Run() != nil {
		tier.Unavailable(t, "a PID namespace requires root and unshare")
	}
	t.Chdir(t.TempDir())
	const worker = `setsid sh -c 'trap "echo x >$0; exit" TERM; echo x >$0.ready; while :; do sleep 0.01; done'`
	cmd := exec.Command("unshare", append(container, testBinary(t))...)
	cmd.Env = append(os.Environ(), runnerEnv+"=("+worker+" own &); trap 'sleep 0.3; exit' TERM; while :; do sleep 0.01; done", "ABORT=1")
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	waitFor(t, "the daemon runs", func() bool { return readFile("own.ready") != "" })
	lists, err := filepath.Glob("/proc/" + strconv.Itoa(cmd.Process.Pid) + "/task/*/children")
	require.NoError(t, err)
	runner := readFile(lists[0])
	require.NoError(t, exec.Command("nsenter", "--target", runner, "--pid", "sh", "-c", worker+" other &").Run())
	waitFor(t, "the other orphan runs", func() bool { return readFile("other.ready") != "" })
	number, err := strconv.Atoi(runner)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(number, syscall.SIGUSR1))
	_ = cmd.Wait()
	require.FileExists(t, "own")
	require.NoFileExists(t, "other")
}
