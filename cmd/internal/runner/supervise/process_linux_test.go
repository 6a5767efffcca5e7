package supervise_test

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/ptytest"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// startRunner starts a runner for script in a new session, with its standard error in the file "err". If terminal is
// not nil, it becomes the runner's controlling terminal, standard input and standard output.
func startRunner(t *testing.T, script string, terminal *os.File) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(testBinary(t))
	cmd.Env = append(os.Environ(), runnerEnv+"="+script)
	errs, err := os.Create("err")
	require.NoError(t, err)
	defer errs.Close()
	cmd.Stderr = errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if terminal != nil {
		cmd.Stdin, cmd.Stdout = terminal, terminal
		cmd.SysProcAttr.Setctty = true
	}
	require.NoError(t, cmd.Start())
	killOnCleanup(t, cmd)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("runner output: %s", readFile("err"))
		}
	})
	return cmd
}

func killOnCleanup(t *testing.T, cmd *exec.Cmd) {
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()
	})
}

// testBinary returns the path of the running test binary.
func testBinary(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	require.NoError(t, err)
	return path
}

// procState returns the state of a process in /proc, or "" if it does not exist.
func procState(pid string) string {
	_, rest, _ := strings.Cut(readFile("/proc/"+pid+"/stat"), ") ")
	s, _, _ := strings.Cut(rest, " ")
	return s
}

func exitCode(t *testing.T, cmd *exec.Cmd) int {
	t.Helper()
	_ = cmd.Wait() // the caller checks the exit code
	return cmd.ProcessState.ExitCode()
}

func TestForwardedSignalTerminatesCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	cmd := startRunner(t, "echo x >ready; sleep 1000", nil)
	waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
	require.NoError(t, cmd.Process.Signal(syscall.SIGHUP))
	require.Equal(t, 128+1, exitCode(t, cmd))
}

func TestIgnoredSignalStaysIgnored(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := exec.Command("/bin/sh", "-c", // as nohup does
		"trap '' HUP; "+runnerEnv+"='kill -HUP $$; exit 5' exec "+testBinary(t)).CombinedOutput()
	var exit *exec.ExitError
	require.ErrorAs(t, err, &exit, string(out))
	require.Equal(t, 5, exit.ExitCode(), string(out))
}

func TestStopAndContinueWithoutTerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	cmd := startRunner(t, "echo $$ >pid; exec sleep 1000", nil)
	waitFor(t, "the command runs", func() bool { return readFile("pid") != "" })
	pid := readFile("pid")
	require.NoError(t, cmd.Process.Signal(syscall.SIGTSTP))
	waitFor(t, "the command is stopped", func() bool { return procState(pid) == "T" })
	require.NotEqual(t, "T", procState(strconv.Itoa(cmd.Process.Pid)), "the runner must keep renewing the lock")
	require.NoError(t, cmd.Process.Signal(syscall.SIGCONT))
	waitFor(t, "the command runs again", func() bool { return procState(pid) == "S" })
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 128+15, exitCode(t, cmd))
}

func TestInteractiveCommandGetsTerminal(t *testing.T) {
	t.Chdir(t.TempDir())
	pty := ptytest.Open(t)
	cmd := startRunner(t, "trap 'exit 9' INT; echo $$ >pid; read line; echo $line >input; while :; do sleep 0.02; done", pty.Terminal)
	waitFor(t, "the command runs", func() bool { return readFile("pid") != "" })
	pty.Type(t, "hello\n")
	waitFor(t, "the command reads the terminal", func() bool { return readFile("input") == "hello" })
	require.Equal(t, readFile("pid"), strconv.Itoa(pty.Foreground(t)))
	pty.Type(t, "\x03") // Ctrl-C reaches only the command
	require.Equal(t, 9, exitCode(t, cmd))
}

func TestNonInteractiveCommandStaysInBackground(t *testing.T) {
	t.Chdir(t.TempDir())
	pty := ptytest.Open(t)
	cmd := startRunner(t, "trap 'exit 8' INT; echo x >ready; while :; do sleep 0.02; done", pty.Terminal)
	waitFor(t, "the command runs", func() bool { return readFile("ready") != "" })
	require.Equal(t, cmd.Process.Pid, pty.Foreground(t))
	pty.Type(t, "\x03") // reaches the runner, which forwards it
	require.Equal(t, 8, exitCode(t, cmd))
}

// startInJobControlShell starts a runner as a job of bash. When the runner stops, bash creates the file "stopped",
// waits for the file "go", and resumes the job. Finally, it writes the job's exit code to the file "ended".
func startInJobControlShell(t *testing.T, env, script string) (pty ptytest.PTY, cmd *exec.Cmd) {
	t.Helper()
	if _, err := exec.LookPath("bash"); err != nil {
		tier.Unavailable(t, "bash is not installed")
	}
	pty = ptytest.Open(t)
	cmd = exec.Command("bash", "-c", "set -m; "+env+" "+runnerEnv+"='"+script+"' "+testBinary(t)+
		"; echo $? >stopped; until test -e go; do sleep 0.02; done; fg; echo $? >ended")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Terminal, pty.Terminal, pty.Terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	require.NoError(t, cmd.Start())
	killOnCleanup(t, cmd)
	return pty, cmd
}

// startSuspended starts a runner and presses Ctrl-Z while its command is in the foreground.
func startSuspended(t *testing.T, env string) (pty ptytest.PTY, cmd *exec.Cmd) {
	t.Helper()
	pty, cmd = startInJobControlShell(t, env, "echo $$ >pid; read line; echo $line >input; read line; exit 4")
	pty.Type(t, "one\n")
	waitFor(t, "the command reads the terminal", func() bool { return readFile("input") == "one" })
	pid := readFile("pid")
	pty.Type(t, "\x1a") // Ctrl-Z
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	require.Equal(t, "T", procState(pid))
	return pty, cmd
}

func TestSuspendAndResume(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startSuspended(t, "")
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	pty.Type(t, "two\n")
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "4", readFile("ended"))
}

func TestLossWhileSuspendedTerminatesCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	_, cmd := startSuspended(t, "")
	require.NoError(t, os.WriteFile("expired", []byte("x"), 0o600))
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "76", readFile("ended"), "the command must not resume after the lock was lost")
}

// The command is a shell that has stopped one of its own jobs. Resuming the command must not resume that job.
func TestStoppedJobStaysStopped(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startInJobControlShell(t, "", `exec bash -c "set -m; sleep 1000 & kill -STOP \$!; echo \$! >job; echo \$\$ >pid;`+
		` read line; echo \$line >input; read line; kill -KILL %1; exit 4"`)
	pty.Type(t, "one\n")
	waitFor(t, "the command reads the terminal", func() bool { return readFile("input") == "one" })
	waitFor(t, "the command's job has stopped", func() bool { return procState(readFile("job")) == "T" })
	pty.Type(t, "\x1a") // Ctrl-Z
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	waitFor(t, "the command runs again", func() bool { return procState(readFile("pid")) == "S" })
	require.Equal(t, "T", procState(readFile("job")))
	pty.Type(t, "two\n")
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "4", readFile("ended"))
}

func TestSuspendStopsProcessThatIgnoresSIGTSTP(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startInJobControlShell(t, "",
		"(trap \"\" TSTP; echo x >ready; exec sleep 1000) & echo $! >member; wait; exit 4")
	waitFor(t, "the command runs", func() bool { return readFile("ready") != "" && readFile("member") != "" })
	member := readFile("member")
	pty.Type(t, "\x1a") // Ctrl-Z
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	waitFor(t, "the member is stopped", func() bool { return procState(member) == "T" })
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	waitFor(t, "the member runs again", func() bool { return procState(member) == "S" })
	pid, err := strconv.Atoi(member)
	require.NoError(t, err)
	require.NoError(t, syscall.Kill(pid, syscall.SIGTERM))
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "4", readFile("ended"))
}

// Editors read Ctrl-Z as a key and then stop themselves.
func TestCommandSuspendsItself(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startInJobControlShell(t, "", "read line; kill -STOP 0; read line; echo $line >input; exit 4")
	pty.Type(t, "one\n")
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	pty.Type(t, "two\n")
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "two", readFile("input"))
	require.Equal(t, "4", readFile("ended"))
}

func TestSuspendNestedRunner(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startInJobControlShell(t, "", runnerEnv+"=\"echo \\$\\$ >pid; exec sleep 1000\" exec "+testBinary(t))
	waitFor(t, "the command runs", func() bool { return readFile("pid") != "" })
	pid := readFile("pid")
	pty.Type(t, "\x1a") // Ctrl-Z
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	waitFor(t, "the command is stopped", func() bool { return procState(pid) == "T" })
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	waitFor(t, "the command runs again", func() bool { return procState(pid) == "S" })
	pty.Type(t, "\x03") // Ctrl-C
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "130", readFile("ended"))
}

// See supervise.Suspender for why Ctrl-Z needs special handling after Run.
func TestSuspendAfterCommandExits(t *testing.T) {
	t.Chdir(t.TempDir())
	pty, cmd := startInJobControlShell(t, "IDLE=finish", "echo $PPID >pid; exit 4")
	waitFor(t, "the command has run", func() bool { return readFile("pid") != "" })
	waitFor(t, "the runner is idle", func() bool { return readFile("idle") != "" })
	pid := readFile("pid")
	pty.Type(t, "\x1a") // Ctrl-Z
	waitFor(t, "the shell has its prompt back", func() bool { return readFile("stopped") != "" })
	require.Equal(t, "T", procState(pid))
	require.NoError(t, os.WriteFile("finish", []byte("x"), 0o600))
	require.NoError(t, os.WriteFile("go", nil, 0o600))
	require.Zero(t, exitCode(t, cmd))
	require.Equal(t, "4", readFile("ended"))
}
