package pausetest

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

const timeout = testwait.Timeout

var (
	within     = testwait.Context
	eventually = testwait.Eventually
)

// argsEnv makes the test binary run the example program. Its value contains the arguments, one per line.
const argsEnv = "FENCING_TEST_ARGS"

// Main implements TestMain. It runs program in a child process that a test has started, and otherwise runs the tests.
func Main(m *testing.M, program func()) {
	if args, ok := os.LookupEnv(argsEnv); ok {
		os.Args = append(os.Args[:1], strings.FieldsFunc(args, func(r rune) bool { return r == '\n' })...)
		program()
		return
	}
	goleak.VerifyTestMain(m)
}

// A process is a child process that runs the example program.
type process struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	held   chan uint64   // receives the token once the program holds the lock
	exited chan struct{} // closed after cmd.Wait returns
	stderr syncBuffer
}

func start(t testing.TB, args ...string) *process {
	t.Helper()
	p := &process{cmd: exec.Command(os.Args[0]), held: make(chan uint64, 1), exited: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), argsEnv+"="+strings.Join(args, "\n"))
	p.cmd.Stderr = &p.stderr
	stdin, err := p.cmd.StdinPipe()
	require.NoError(t, err)
	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, p.cmd.Start())
	go func() {
		defer close(p.exited)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if _, token, ok := strings.Cut(lines.Text(), "held, token "); ok {
				n, _ := strconv.ParseUint(token, 10, 64) // waitForToken rejects 0
				p.held <- n
			}
		}
		_ = p.cmd.Wait() // callers check the exit code
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // it may have exited already
		<-p.exited
	})
	return p
}

// waitForToken waits until the program holds the lock, and returns its fencing token.
func (p *process) waitForToken(t testing.TB) uint64 {
	t.Helper()
	select {
	case token := <-p.held:
		require.NotZero(t, token)
		return token
	case <-p.exited:
		t.Fatalf("the program exited before it acquired the lock: %s", p.stderr.String())
	case <-time.After(timeout):
		t.Fatalf("the program did not acquire the lock within %v: %s", timeout, p.stderr.String())
	}
	return 0
}

func (p *process) signal(t testing.TB, sig syscall.Signal) {
	t.Helper()
	require.NoError(t, p.cmd.Process.Signal(sig))
}

// pressEnter lets the program write, and waits for it to exit.
func (p *process) pressEnter(t testing.TB) (code int, stderr string) {
	t.Helper()
	_, err := io.WriteString(p.stdin, "\n")
	require.NoError(t, err)
	return p.wait(t)
}

func (p *process) wait(t testing.TB) (code int, stderr string) {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(timeout):
		t.Fatalf("the program did not exit within %v: %s", timeout, p.stderr.String())
	}
	return p.cmd.ProcessState.ExitCode(), p.stderr.String()
}

// A syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(data)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
