package doctest_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A shell runs command lines in a directory, with additional environment variables.
type shell struct {
	dir string
	bin string // the directory of the installed binaries
	env []string

	quiet bool // do not log the output if the test fails
}

// run runs a command line, requires it to succeed, and returns its output.
func (s shell) run(t *testing.T, line string) string {
	t.Helper()
	j := s.start(t, line)
	j.waitForSuccess(t)
	return j.output.String()
}

// build is like run, but has no timeout of its own, because compile time depends on the build cache.
func (s shell) build(t *testing.T, line string) {
	t.Helper()
	j := s.start(t, line)
	<-j.done
	j.waitForSuccess(t)
}

// A job is a running command line.
type job struct {
	line   string
	cmd    *exec.Cmd
	output *syncBuffer
	done   chan struct{} // closed when every process that could write to output has exited
}

// watchdog is a script prefix that kills the process group when the pipe on descriptor 3 is closed. That happens when
// the test finishes or the test process dies.
const watchdog = "{ read -r _ <&3; kill -KILL 0; } >/dev/null 2>&1 &\nexec 3<&-\n"

// start runs a command line in the background. It is killed when the test ends.
func (s shell) start(t *testing.T, line string) *job {
	t.Helper()
	readEnd, writeEnd, err := os.Pipe()
	require.NoError(t, err)
	defer readEnd.Close() // the child has its own copy

	args := []string{"sh", "-c", watchdog + line}
	if _, err := exec.LookPath("stdbuf"); err == nil { // makes jq line-buffered, as on a terminal
		args = append([]string{"stdbuf", "-oL"}, args...)
	}
	j := &job{line, exec.Command(args[0], args[1:]...), &syncBuffer{}, make(chan struct{})}
	j.cmd.Dir, j.cmd.Env = s.dir, append(os.Environ(), s.env...)
	j.cmd.Stdout, j.cmd.Stderr = j.output, j.output
	j.cmd.ExtraFiles = []*os.File{readEnd}
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, j.cmd.Start())
	go func() {
		_ = j.cmd.Wait() // waitForSuccess checks the exit code
		close(j.done)
	}()
	t.Cleanup(func() {
		writeEnd.Close()
		<-j.done
		if t.Failed() && !s.quiet {
			t.Logf("%s\n%s", line, j.output)
		}
	})
	return j
}

// waitForSuccess waits for the job to exit, and requires exit code 0.
func (j *job) waitForSuccess(t *testing.T) {
	t.Helper()
	testwait.Await(t, j.done, "the exit of "+j.line)
	require.Zero(t, j.cmd.ProcessState.ExitCode(), "exit code of %s", j.line)
}

// stop sends SIGTERM to the job's process group until it exits. It takes a second signal for lockctl to release a
// lock before --min-hold has passed.
func (j *job) stop(t *testing.T) {
	t.Helper()
	testwait.Eventually(t, "the exit of "+j.line, func() bool {
		if err := syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM); !errors.Is(err, syscall.ESRCH) { // it may have exited
			require.NoError(t, err)
		}
		select {
		case <-j.done:
			return true
		case <-time.After(time.Second):
			return false
		}
	})
}

// A syncBuffer collects a job's output. It is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *syncBuffer) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *syncBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}
