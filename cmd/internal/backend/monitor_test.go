package backend

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func TestMonitorReportsRecoveryOfWhatFailed(t *testing.T) {
	m := newMonitor()
	require.Contains(t, m.attempted("swap", recipes.ErrUnavailable), "unavailable, retrying")
	require.Empty(t, m.attempted("list", nil))
	require.Contains(t, m.attempted("swap", nil), "available again")

	m = newMonitor()
	require.Contains(t, m.attempted("list", recipes.ErrUnavailable), "unavailable, retrying")
	require.Contains(t, m.attempted("list", nil), "available again")
}
