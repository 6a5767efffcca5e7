//go:build linux

package child

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestFamilyIncludesChildrenInOtherGroups(t *testing.T) {
	t.Parallel()
	read, write, err := os.Pipe()
	require.NoError(t, err)
	defer read.Close()
	defer write.Close()
	p, err := StartFamily(exec.Command("sh", "-c", `setsid sh -c 'echo $$; exec sleep 600' & wait`), write)
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Stop(syscall.SIGKILL)) }()
	var pid int
	_, err = fmt.Fscanln(read, &pid)
	require.NoError(t, err)
	awaitChild := func(what string, states ...string) {
		testwait.Eventually(t, "the child to "+what, func() bool {
			state, _ := status(pid)
			return slices.Contains(states, state)
		})
	}
	require.NoError(t, p.Pause())
	awaitChild("stop", stopped)
	require.NoError(t, p.Resume())
	awaitChild("continue", "S")
	require.NoError(t, p.Stop(syscall.SIGKILL))
	awaitChild("exit", "", "Z")
}
