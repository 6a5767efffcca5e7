package cli

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/serve"
)

// runInProcess runs lockctl in the test process, which is ten times faster than a subprocess. Use runSubprocess if
// lockctl may run a command, because it then reaps all child processes, including those of other tests.
func runInProcess(ctx context.Context, env, args []string) (code int, stdout, stderr string, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, "", "", err
	}
	defer null.Close()
	dir, err := os.MkdirTemp("", "lockctl-output-")
	if err != nil {
		return 0, "", "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	outFile, outErr := os.Create(dir + "/out")
	logFile, logErr := os.Create(dir + "/err")
	if err := errors.Join(outErr, logErr); err != nil {
		return 0, "", "", err
	}
	code = Main(ctx, Process{Args: args, Env: env, Stdin: null, Stdout: outFile, Stderr: logFile})
	out, outErr := os.ReadFile(outFile.Name())
	log, logErr := os.ReadFile(logFile.Name())
	return code, string(out), string(log), errors.Join(outErr, logErr, outFile.Close(), logFile.Close())
}

// lockctlCommand returns a command that runs lockctl against a backend. TestMain has installed lockctl in PATH.
func lockctlCommand(t testing.TB, backend string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "lockctl", args...)
	cmd.Env = append(os.Environ(), "LOCKCTL_BACKEND="+backend)
	return cmd
}

// runSubprocess runs lockctl in a separate process.
func runSubprocess(t *testing.T, backend string, args ...string) (code int, stderr string) {
	t.Helper()
	var buf bytes.Buffer
	cmd := lockctlCommand(t, backend, args...)
	cmd.Stderr = &buf
	if err := cmd.Run(); !errors.As(err, new(*exec.ExitError)) {
		require.NoError(t, err)
	}
	return cmd.ProcessState.ExitCode(), buf.String()
}

// processes holds a script's background processes by name.
type processes map[string]*process

type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when cmd.ProcessState is available

	signaled unix.Signal // the last signal from scriptSignal
}

func startProcess(cmd *exec.Cmd) (*process, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // callers check the exit code
		close(p.done)
	}()
	return p, nil
}

// kill kills the process and waits for it. A command that lockctl is running dies with it.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // the process may have exited
	<-p.done
}

// scriptStart implements "start NAME CMD…", which runs a command in the background and writes its output to NAME.out
// and NAME.err.
func scriptStart(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: start name command…")
	}
	name := args[0]
	out, err := os.Create(ts.MkAbs(name + ".out"))
	ts.Check(err)
	defer out.Close()
	errFile, err := os.Create(ts.MkAbs(name + ".err"))
	ts.Check(err)
	defer errFile.Close()

	cmd := exec.Command(args[1], args[2:]...)
	if path := ts.Getenv("PATH"); cmd.Err != nil { // look it up in the script's PATH instead
		cmd = exec.Command("/usr/bin/env", append([]string{"PATH=" + path}, args[1:]...)...)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = ts.MkAbs("."), out, errFile
	names := []string{"PATH", "HOME", "TMPDIR", "LOCKCTL_BACKEND", serve.ActBackendVariable, "LOCKCTL_RESIGN_TOKEN", "LINK", "WORK", "NOTIFY_SOCKET", raceEnvVar}
	names = slices.AppendSeq(names, maps.Keys(ts.Value("backend").(scriptBackend).env))
	for _, e := range names {
		cmd.Env = append(cmd.Env, e+"="+ts.Getenv(e))
	}
	p, err := startProcess(cmd)
	ts.Check(err)
	ts.Value("started").(processes)[name] = p
}

func startedProcess(ts *testscript.TestScript, name string) *process {
	p := ts.Value("started").(processes)[name]
	if p == nil {
		ts.Fatalf("no process named %q was started", name)
	}
	return p
}

// scriptSignal implements "signal NAME SIGNAL", which sends a signal, such as TERM, to a background process.
func scriptSignal(ts *testscript.TestScript, _ bool, args []string) {
	sig := unix.SignalNum("SIG" + args[1])
	if sig == 0 {
		ts.Fatalf("unknown signal %q", args[1])
	}
	p := startedProcess(ts, args[0])
	if p.signaled == sig { // an immediate repeat would count as the same request
		time.Sleep(interrupt.RepeatWindow)
	}
	p.signaled = sig
	ts.Check(p.cmd.Process.Signal(sig))
}

// scriptEnded implements "ended NAME CODE", which waits for a background process to exit and checks its exit code. The
// code is -1 if a signal killed the process.
func scriptEnded(ts *testscript.TestScript, _ bool, args []string) {
	p := startedProcess(ts, args[0])
	select {
	case <-p.done:
	case <-time.After(waitTimeout):
		ts.Fatalf("timed out waiting for %s to exit", args[0])
	}
	if code := strconv.Itoa(p.cmd.ProcessState.ExitCode()); code != args[1] {
		ts.Fatalf("%s: exit code %s, want %s; stderr: %s", args[0], code, args[1], ts.ReadFile(args[0]+".err"))
	}
}
