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

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/lockctl/lockctl/internal/cli/serve"
)

// runInside runs lockctl within this process, in a tenth of the time that a process of its own
// takes. It must not get as far as to run a command, for which lockctl takes over all child
// processes, also those of other tests: use runAlone for that.
func runInside(ctx context.Context, env, args []string) (code int, stdout, stderr string, err error) {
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
	out, outErr := os.Create(dir + "/out")
	errs, errsErr := os.Create(dir + "/err")
	if err := errors.Join(outErr, errsErr); err != nil {
		return 0, "", "", err
	}
	code = Main(ctx, Process{Args: args, Env: env, Stdin: null, Stdout: out, Stderr: errs})
	outText, outErr := os.ReadFile(out.Name())
	errsText, errsErr := os.ReadFile(errs.Name())
	return code, string(outText), string(errsText), errors.Join(outErr, errsErr, out.Close(), errs.Close())
}

// runAlone runs lockctl with a backend in a process of its own.
func runAlone(t *testing.T, backend string, args ...string) (code int, stderr string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "lockctl", args...) // which testscript has put into the PATH
	cmd.Env = append(os.Environ(), "LOCKCTL_BACKEND="+backend)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	err := cmd.Run()
	if failed := (*exec.ExitError)(nil); !errors.As(err, &failed) {
		require.NoError(t, err)
	}
	return cmd.ProcessState.ExitCode(), errs.String()
}

// processes are what a script has started in the background, by name.
type processes map[string]*process

type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed when cmd was waited for
}

// kill ends what is left when a script has ended. What lockctl runs dies with it.
func (ps processes) kill() {
	for _, p := range ps {
		_ = p.cmd.Process.Kill() // it may have ended
		<-p.done
	}
}

// start NAME CMD… runs a command in the background, with its output in the files
// NAME.out and NAME.err.
func scriptStart(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) < 2 {
		ts.Fatalf("usage: start name command…")
	}
	name := args[0]
	out, err := os.Create(ts.MkAbs(name + ".out"))
	ts.Check(err)
	defer out.Close()
	errs, err := os.Create(ts.MkAbs(name + ".err"))
	ts.Check(err)
	defer errs.Close()

	cmd := exec.Command(args[1], args[2:]...)
	if path := ts.Getenv("PATH"); cmd.Err != nil { // it is in the script's PATH
		cmd = exec.Command("/usr/bin/env", append([]string{"PATH=" + path}, args[1:]...)...)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = ts.MkAbs("."), out, errs
	names := []string{"PATH", "HOME", "TMPDIR", "LOCKCTL_BACKEND", serve.ActBackendVariable, "LINK", "WORK", "NOTIFY_SOCKET", raceOptions}
	names = slices.AppendSeq(names, maps.Keys(ts.Value("service").(scriptService).env))
	for _, e := range names {
		cmd.Env = append(cmd.Env, e+"="+ts.Getenv(e))
	}
	ts.Check(cmd.Start())
	p := &process{cmd, make(chan struct{})}
	ts.Value("started").(processes)[name] = p
	go func() {
		_ = cmd.Wait() // the exit code is looked at by ended
		close(p.done)
	}()
}

func started(ts *testscript.TestScript, name string) *process {
	p := ts.Value("started").(processes)[name]
	if p == nil {
		ts.Fatalf("no %q was started", name)
	}
	return p
}

// signal NAME SIGNAL sends a signal, such as TERM, to what was started.
func scriptSignal(ts *testscript.TestScript, _ bool, args []string) {
	sig := unix.SignalNum("SIG" + args[1])
	if sig == 0 {
		ts.Fatalf("unknown signal %q", args[1])
	}
	ts.Check(started(ts, args[0]).cmd.Process.Signal(sig))
}

// ended NAME CODE waits until what was started has ended, and checks its exit
// code, -1 if a signal ended it.
func scriptEnded(ts *testscript.TestScript, _ bool, args []string) {
	p := started(ts, args[0])
	poll(ts, "the end of "+args[0], func() bool {
		select {
		case <-p.done:
			return true
		default:
			return false
		}
	})
	if code := strconv.Itoa(p.cmd.ProcessState.ExitCode()); code != args[1] {
		ts.Fatalf("%s: exit code %s, want %s; it said: %s", args[0], code, args[1], ts.ReadFile(args[0]+".err"))
	}
}
