package child

import (
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestFamilyIncludesChildrenInOtherGroups(t *testing.T) {
	t.Parallel()
	p, pid := startScript(t, `setsid sh -c 'echo $$; exec sleep 600' & wait`, Options{Family: true})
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
