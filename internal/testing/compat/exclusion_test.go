package compat_test

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// TestVersionsExcludeEachOther passes a lock between the latest release and the working tree, as a rolling update does.
func TestVersionsExcludeEachOther(t *testing.T) {
	released, current := buildCLIs(t)
	for _, s := range stores {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			backend := s.backends(t)
			t.Run("ReleaseFirst", func(t *testing.T) { alternate(t, s, backend(t), released, current) })
			t.Run("WorkingTreeFirst", func(t *testing.T) { alternate(t, s, backend(t), current, released) })
			if s.leases != never && s.recipes != never {
				t.Run("WithWaitQueues", func(t *testing.T) { // the release uses them only if they exist
					url := backend(t)
					output(t, cli(t, released, url, "freeze", "other"))
					alternate(t, s, url, released, current)
				})
			}
		})
	}
}

// alternate has the programs hold a lock in turn. The first one sets the backend up.
func alternate(t *testing.T, s store, url, first, second string) {
	var last uint64
	for _, turn := range [][2]string{{first, second}, {second, first}, {first, second}} {
		holder, other := turn[0], turn[1]
		token, release := hold(t, holder, url)
		out, err := cli(t, other, url, "hold", "--try", "shared", "--", "true").CombinedOutput()
		require.EqualError(t, err, "exit status 75", "%s", out)
		release()
		if s.isFenced() {
			next := must(strconv.ParseUint(token, 10, 64))
			require.Greater(t, next, last)
			last = next
		}
	}
}

// hold returns once the program holds the lock.
func hold(t *testing.T, program, url string) (token string, release func()) {
	cmd := cli(t, program, url, "hold", "shared", "--", "sh", "-c", `echo "$LOCKCTL_TOKEN"; cat`)
	stdin, stdout := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = stdin.Close(), cmd.Wait() }) // needed only after a failure
	line, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(line), func() {
		require.NoError(t, stdin.Close())
		require.NoError(t, cmd.Wait())
	}
}

// cli returns a command that is killed if it hangs or outlasts the test.
func cli(t *testing.T, program, url string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(testwait.Context(t), program, args...)
	cmd.Env = append(cmd.Environ(), "LOCKCTL_BACKEND="+url, "LOCKCTL_CONFIG="+os.DevNull, "LOCKCTL_CONTEXT=", "LOCKCTL_PARENT=")
	return cmd
}
