package compat_test

import (
	"errors"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// A holder is a way to run a command under a lock. NAME stands for the lock's name.
type holder struct{ program, args string }

// holdScript prints the fencing token, and then runs until it is terminated.
const holdScript = `echo "token $LOCKCTL_TOKEN"; echo holding; exec sleep 600`

func (h holder) commandLine(url, name string, more ...string) []string {
	return append(strings.Fields(strings.Replace(h.args, "NAME", name, 1)), append([]string{"--backend", url}, more...)...)
}

// start returns once the process is waiting for the lock or holds it.
func (h holder) start(t *testing.T, url, name string) *process {
	t.Helper()
	p := run(t, h.program, h.commandLine(url, name, "--verbose", "--", "sh", "-c", holdScript)...)
	testwait.Eventually(t, h.args+" to start", func() bool { return p.output() != "\n" })
	return p
}

// token waits until the process holds the lock, and returns its fencing token.
func (p *process) token(t *testing.T) uint64 {
	t.Helper()
	p.waitForLine(t, "holding")
	token, err := strconv.ParseUint(regexp.MustCompile(`(?m)^token (\d*)$`).FindStringSubmatch(p.output())[1], 10, 64)
	require.NoError(t, err)
	return token
}

func (p *process) terminate(t *testing.T) {
	t.Helper()
	require.NoError(t, p.cmd.Process.Signal(syscall.SIGTERM))
	testwait.Await(t, p.exited, "lockctl to exit")
}

// requireExcluded checks that a holder times out.
func requireExcluded(t *testing.T, h holder, url, name string) {
	t.Helper()
	requireExitCode(t, 75, h.program, h.commandLine(url, name, "--timeout", "1500ms", "--", "true")...)
}

func requireExitCode(t *testing.T, code int, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	exit, _ := errors.AsType[*exec.ExitError](err)
	require.NotNil(t, exit, "%v succeeded: %s", args, out)
	require.Equal(t, code, exit.ExitCode(), string(out))
}

// TestReleasedHoldSharesLocksWithRecipes passes a lock back and forth between the released "lockctl hold", which knows
// only leases, and each kind of holder that needs a database's wait queue.
func TestReleasedHoldSharesLocksWithRecipes(t *testing.T) {
	old, current := holder{buildCLI(t, secondRelease), "hold NAME"}, buildCLI(t, workingTree)
	t.Parallel()
	for _, store := range databaseStores {
		start, ok := stores()[store]
		if !ok { // only in soak runs
			continue
		}
		t.Run(store, func(t *testing.T) {
			url := start(t)(t)
			// The old release can fail if several of its processes create a SQLite file at the same time.
			creator := old.start(t, url, "setup")
			creator.waitForLine(t, "holding")
			creator.terminate(t)
			for name, args := range map[string]string{
				"exclusive": "hold NAME --release-when-asked",
				"shared":    "hold NAME --shared",
				"semaphore": "hold NAME --at-most 3",
				"job":       "job NAME --every 1s",
			} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					checkHandoffs(t, url, name, old, holder{current, args})
				})
			}
		})
	}
}

// databaseStores are the keys of stores() that have both a lease client and a full client.
var databaseStores = []string{"PostgreSQL", "MariaDB", "Redis", "SQLite"}

func checkHandoffs(t *testing.T, url, name string, old, current holder) {
	first := old.start(t, url, name)
	last := first.token(t)
	second := current.start(t, url, name)
	requireExcluded(t, holder{current.program, "hold NAME --shared"}, url, name) // gives second time to run
	require.NotContains(t, second.output(), "\nholding\n", "the old hold must exclude the new holder")
	first.terminate(t)
	require.Greater(t, second.token(t), last)
	last = second.token(t)

	third := old.start(t, url, name)
	requireExcluded(t, old, url, name)
	require.NotContains(t, third.output(), "\nholding\n", "the new holder must exclude the old hold")
	second.terminate(t)
	require.Greater(t, third.token(t), last)
	last = third.token(t)
	third.terminate(t)

	fourth := current.start(t, url, name) // finds the lock free
	require.Greater(t, fourth.token(t), last)
	requireExcluded(t, old, url, name)
	fourth.terminate(t)
}
