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

// A shell is where lines are run: a directory, and what is in the environment besides the
// test's own.
type shell struct {
	dir string
	bin string // where the commands are
	env []string

	quiet bool // a test that fails does not show what the lines wrote
}

// run runs a line, which must end and succeed, and returns what it wrote.
func (s shell) run(t *testing.T, line string) string {
	t.Helper()
	j := s.start(t, line)
	j.succeed(t)
	return j.output.String()
}

// build runs a line that may compile for as long as "go test" lets it: how long depends on what
// is in the cache.
func (s shell) build(t *testing.T, line string) {
	t.Helper()
	j := s.start(t, line)
	<-j.done
	j.succeed(t)
}

// A job is a line that runs.
type job struct {
	line   string
	cmd    *exec.Cmd
	output *output
	done   chan struct{} // closed when all processes that could write to output have ended
}

// guarded runs the line that follows in a process group that is killed when nobody has the
// other end of descriptor 3 any more: the test is done with it, or is itself gone.
const guarded = "{ read -r _ <&3; kill -KILL 0; } >/dev/null 2>&1 &\nexec 3<&-\n"

// start runs a line in the background, until the test ends at the latest.
func (s shell) start(t *testing.T, line string) *job {
	t.Helper()
	guard, lifeline, err := os.Pipe()
	require.NoError(t, err)
	defer guard.Close() // the process has its own

	args := []string{"sh", "-c", guarded + line}
	if _, err := exec.LookPath("stdbuf"); err == nil { // has jq write each line at once, as on a terminal
		args = append([]string{"stdbuf", "-oL"}, args...)
	}
	j := &job{line, exec.Command(args[0], args[1:]...), &output{}, make(chan struct{})}
	j.cmd.Dir, j.cmd.Env = s.dir, append(os.Environ(), s.env...)
	j.cmd.Stdout, j.cmd.Stderr = j.output, j.output
	j.cmd.ExtraFiles = []*os.File{guard}
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, j.cmd.Start())
	go func() {
		_ = j.cmd.Wait() // the exit code is looked at by succeed
		close(j.done)
	}()
	t.Cleanup(func() {
		lifeline.Close()
		<-j.done
		if t.Failed() && !s.quiet {
			t.Logf("%s\n%s", line, j.output)
		}
	})
	return j
}

// succeed waits until the line has ended, without an error.
func (j *job) succeed(t *testing.T) {
	t.Helper()
	testwait.Await(t, j.done, "the end of "+j.line)
	require.Zero(t, j.cmd.ProcessState.ExitCode(), "exit code of %s", j.line)
}

// stop asks all processes of the line to end until they have. The second time, lockctl gives up what
// --min-hold has it keep.
func (j *job) stop(t *testing.T) {
	t.Helper()
	testwait.Eventually(t, "the end of "+j.line, func() bool {
		if err := syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM); !errors.Is(err, syscall.ESRCH) { // it may have ended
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

// output is what a line has written so far.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}
