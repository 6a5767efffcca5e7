package cli

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
)

// A piped is a process whose standard input and output are pipes.
type piped struct {
	*process
	t      *testing.T
	stdin  io.WriteCloser
	stdout *os.File
	lines  *bufio.Scanner
}

func startPiped(t *testing.T, cmd *exec.Cmd) *piped {
	t.Helper()
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, writeEnd, err := os.Pipe()
	require.NoError(t, err)
	defer writeEnd.Close()
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	require.NoError(t, err)
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr = writeEnd, stderr
	p, err := startProcess(cmd)
	require.NoError(t, err)
	t.Cleanup(func() {
		p.kill()
		stdout.Close()
		if text, _ := os.ReadFile(stderr.Name()); t.Failed() {
			t.Logf("%s: %s", cmd, text)
		}
	})
	return &piped{p, t, stdin, stdout, bufio.NewScanner(stdout)}
}

// line returns the next line of output, or "" at its end.
func (p *piped) line() string {
	p.t.Helper()
	require.NoError(p.t, p.stdout.SetReadDeadline(time.Now().Add(waitTimeout)))
	p.lines.Scan()
	require.NoError(p.t, p.lines.Err())
	return p.lines.Text()
}

// event requires the next line to be an event of the given type, and returns its fields.
func (p *piped) event(want string) (fields map[string]any) {
	p.t.Helper()
	line := p.line()
	require.NoError(p.t, json.Unmarshal([]byte(line), &fields), line)
	require.Equal(p.t, want, fields["event"], line)
	return fields
}

// exit requires the exit event, the end of the output and the exit code, and returns the event's error.
func (p *piped) exit(code int) any {
	p.t.Helper()
	event := p.event("exit")
	require.EqualValues(p.t, code, event["code"], event)
	require.Empty(p.t, p.line())
	testwait.Await(p.t, p.done, "lockctl to exit")
	require.Equal(p.t, code, p.cmd.ProcessState.ExitCode())
	return event["error"]
}

// A stdioBackend is a backend URL. Its TTL outlasts every wait, so a lock that becomes free was released.
type stdioBackend string

func newStdioBackend(t *testing.T, addr string) stdioBackend {
	return stdioBackend("etcd://" + addr + "/" + t.Name() + "?ttl=1h")
}

func (b stdioBackend) start(t *testing.T, command string) *piped {
	t.Helper()
	return startPiped(t, lockctlCommand(t, string(b), strings.Fields(command)...))
}

func (b stdioBackend) run(t *testing.T, command string) string {
	t.Helper()
	code, stdout, stderr := run(t, []string{"LOCKCTL_BACKEND=" + string(b)}, strings.Fields(command)...)
	require.Zero(t, code, stderr)
	return stdout
}

type stdioEntry struct {
	Token string
	PID   int
}

// await waits until the lock x has the given number of entries, and returns them.
func (b stdioBackend) await(t *testing.T, n int) (entries []stdioEntry) {
	t.Helper()
	testwait.Eventually(t, fmt.Sprint(n, " holders and waiters"), func() bool {
		var lock struct{ Holders, Waiters []stdioEntry }
		require.NoError(t, json.Unmarshal([]byte(b.run(t, "show x -o json")), &lock))
		entries = append(lock.Holders, lock.Waiters...)
		return len(entries) == n
	})
	return entries
}

func TestStdio(t *testing.T) {
	t.Parallel()
	addr := etcdBackend(t).addr
	for command, granted := range map[string]string{"hold": "held", "elect": "elected"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			testStdio(t, newStdioBackend(t, addr), command+" --stdio -- x", granted)
		})
	}
	t.Run("sidecar", func(t *testing.T) {
		t.Parallel()
		b := newStdioBackend(t, addr)
		observer := b.start(t, "elect x --stdio --observe")
		observer.event("vacant")
		leader := b.start(t, "elect x --stdio --again")
		leader.event("elected")
		observer.event("leader")
		require.NoError(t, observer.stdin.Close())
		observer.exit(cmdutil.ExitOK)
		b.run(t, "break x --yes --reason test")
		leader.event("lost")
		leader.event("elected")
		require.NoError(t, leader.stdin.Close())
		leader.event("resigned")
		leader.exit(cmdutil.ExitOK)
	})
	t.Run("lease", func(t *testing.T) {
		t.Parallel()
		b := stdioBackend("sqlite:" + filepath.Join(t.TempDir(), "locks.db") + "?ttl=1h")
		holder := b.start(t, "hold x --stdio")
		holder.event("held")
		require.NoError(t, holder.stdin.Close())
		holder.exit(cmdutil.ExitOK)
		b.await(t, 0)
	})
	t.Run("outage", func(t *testing.T) {
		tier.RealTime(t)
		t.Parallel()
		link, err := faultlink.New(addr)
		require.NoError(t, err)
		t.Cleanup(link.Close)
		holder := newStdioBackend(t, link.Addr()).start(t, "hold x --stdio --ttl 6s")
		holder.event("held")
		link.Stall(faultlink.Both)
		require.Contains(t, holder.event("lost")["error"], "not renewed")
		link.Resume()
		holder.exit(cmdutil.ExitLost)
	})
}

func testStdio(t *testing.T, b stdioBackend, command, granted string) {
	first := b.start(t, command)
	first.event(granted)
	_, err := io.WriteString(first.stdin, "input is ignored\n")
	require.NoError(t, err)

	waiter := b.start(t, command)
	b.await(t, 2)
	require.NoError(t, waiter.stdin.Close())
	require.Contains(t, waiter.exit(cmdutil.ExitNotAcquired), "standard input was closed")
	b.await(t, 1)

	require.NoError(t, first.cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, "SIGTERM", first.event("interrupted")["signal"])
	require.Equal(t, first.cmd.Process.Pid, b.await(t, 1)[0].PID, "the first signal releases nothing")
	require.NoError(t, first.stdin.Close())
	require.Nil(t, first.exit(cmdutil.ExitOK))

	second := b.start(t, command)
	second.event(granted)
	require.NoError(t, second.cmd.Process.Signal(syscall.SIGTERM))
	second.event("interrupted")
	time.Sleep(interrupt.RepeatWindow) // an immediate repeat would count as the same request
	require.NoError(t, second.cmd.Process.Signal(syscall.SIGTERM))
	second.event("lost")
	second.exit(cmdutil.ExitLost)
	b.await(t, 0)
}

func TestStdioKeepsLockUntilParentHasStopped(t *testing.T) {
	t.Parallel()
	b := newStdioBackend(t, etcdBackend(t).addr)
	holder := b.start(t, "hold x --stdio --max-hold 1s")
	holder.event("held")
	holder.event("lost")
	b.start(t, "hold x --stdio --try").exit(cmdutil.ExitNotAcquired)
	require.NoError(t, holder.stdin.Close())
	holder.exit(cmdutil.ExitLost)
	b.await(t, 0)
}

func TestStdioDeadlockIsDetected(t *testing.T) {
	t.Parallel()
	b := newStdioBackend(t, etcdBackend(t).addr)
	x, y := b.start(t, "hold x --stdio").event("held"), b.start(t, "hold y --stdio").event("held")
	b.start(t, fmt.Sprint("hold x --stdio --within ", x["session"])).exit(cmdutil.ExitUsage)
	b.start(t, fmt.Sprint("hold y --stdio --within ", x["session"]))
	require.Contains(t, b.start(t, fmt.Sprint("hold x --stdio --fail-on-deadlock --within ", y["session"])).exit(cmdutil.ExitNotAcquired), "deadlock")
}

func TestStdioUsage(t *testing.T) {
	t.Parallel()
	b := stdioBackend("sqlite:" + filepath.Join(t.TempDir(), "locks.db"))
	for command, want := range map[string]string{
		"hold x --stdio":                      "requires a pipe",
		"hold x --stdio -- true":              "one name and no command",
		"hold x y --stdio":                    "one name and no command",
		"hold x --stdio -o text":              "always prints JSON",
		"hold x --stdio --release-when-asked": `on the "asked" event`,
		"elect x --stdio --listen :0":         "mutually exclusive",
	} {
		code, _, stderr := run(t, []string{"LOCKCTL_BACKEND=" + string(b)}, strings.Fields(command)...)
		require.Equal(t, cmdutil.ExitUsage, code, command)
		require.Contains(t, stderr, want)
	}
	require.Contains(t, (b+"?password-file=/dev/stdin").start(t, "hold x --stdio").exit(cmdutil.ExitUsage), "credential file on standard input")
}

// A language describes how to run the code in the guide to other languages.
type language struct {
	fence, program, extension string
	// driver takes a mode, a command and flags. It prints the token once it holds the lock x. Then, depending on the mode,
	// it waits for a line of input, waits for the loss, or throws. It prints the outcome, and exits when its input ends.
	driver string
}

var languages = []language{
	{"python", "python3", ".py", `import sys
from lockctl import hold, LockError
mode, command, *flags = sys.argv[1:]
try:
    with hold("x", *flags, command=command) as lock:
        print(lock.token, flush=True)
        if mode == "throw":
            raise ValueError("own")
        lock.lost.wait() if mode == "loss" else sys.stdin.readline()
    print("done", flush=True)
except (LockError, ValueError) as e:
    print(getattr(e, "code", "undefined"), e, flush=True)
sys.stdin.read()
`},
	{"js", "node", ".mjs", `import { once } from "node:events";
import { withLock } from "./lockctl.mjs";
const [mode, command, ...flags] = process.argv.slice(2);
process.stdin.resume();
await withLock("x", flags, async ({ token, signal }) => {
  const event = mode === "loss" ? signal.aborted || once(signal, "abort") : once(process.stdin, "data");
  console.log(token);
  if (mode === "throw") throw new Error("own");
  await event;
  return "done";
}, command).then(console.log, (e) => console.log(String(e.code), e.message));
`},
}

// TestOtherLanguages runs the helpers and examples exactly as the guide shows them.
func TestOtherLanguages(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../../docs/guides/other-languages.md")
	require.NoError(t, err)
	addr := etcdBackend(t).addr
	for _, l := range languages {
		t.Run(l.program, func(t *testing.T) {
			t.Parallel()
			program, dir, b := testserver.Find(t, l.program), t.TempDir(), newStdioBackend(t, addr)
			blocks := regexp.MustCompile("(?s)```"+l.fence+"\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
			require.Len(t, blocks, 2)
			for name, text := range map[string]string{"lockctl": blocks[0][1], "example": blocks[1][1], "driver": l.driver} {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name+l.extension), []byte(text), 0o600))
			}
			start := func(script string, args ...string) *piped {
				cmd := exec.Command(program, append([]string{filepath.Join(dir, script+l.extension)}, args...)...)
				cmd.Env = append(os.Environ(), "LOCKCTL_BACKEND="+string(b))
				return startPiped(t, cmd)
			}
			example := start("example")
			require.Regexp(t, `^sending A-1 with fencing token \d+$`, example.line())
			testwait.Await(t, example.done, "the example to exit")
			require.Zero(t, example.cmd.ProcessState.ExitCode())
			testHelper(t, b, func(args ...string) *piped { return start("driver", args...) })
		})
	}
}

func testHelper(t *testing.T, b stdioBackend, start func(args ...string) *piped) {
	holding := func(args ...string) (*piped, stdioEntry) {
		p := start(args...)
		token, holder := p.line(), b.await(t, 1)[0]
		require.Equal(t, holder.Token, token)
		return p, holder
	}

	t.Log("a lock that is held, and a parent that is killed while it waits")
	p, _ := holding("input", "hold")
	require.Regexp(t, `^75 .*held by`, start("input", "hold", "--try").line())
	require.Regexp(t, `^64 `, start("input", "hold", "--no-such-flag").line())
	waiter := start("input", "hold")
	b.await(t, 2)
	waiter.kill()
	b.await(t, 1)
	_, err := io.WriteString(p.stdin, "\n")
	require.NoError(t, err)
	require.Equal(t, "done", p.line())
	b.await(t, 0)

	t.Log("an exception releases the lock")
	p = start("throw", "hold")
	p.line()
	require.Equal(t, "undefined own", p.line())
	b.await(t, 0)

	t.Log("a killed parent releases the lock")
	p, _ = holding("input", "elect")
	p.kill()
	b.await(t, 0)

	t.Log("a lost lock")
	p, _ = holding("loss", "hold")
	b.run(t, "break x --yes --reason stuck")
	require.Regexp(t, `^76 .*stuck`, p.line())

	t.Log("a killed lockctl")
	p, holder := holding("loss", "hold")
	require.Greater(t, holder.PID, 1) // 0 would signal the whole process group
	require.NoError(t, syscall.Kill(holder.PID, syscall.SIGKILL))
	require.Regexp(t, `^76 .*was killed`, p.line())
}
