package compat_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// checkSharedPermits has old and new processes share a semaphore and an RWMutex. v0.0.2 does not tag its entries.
// Every process must keep acquiring both, and the limit must hold.
func checkSharedPermits(t *testing.T, url string, p programs) {
	const limit = 5
	dir := t.TempDir()
	var peers []*process
	for _, program := range []string{p.old, p.current, p.old, p.current} {
		peers = append(peers, run(t, program, "share", url, dir))
	}
	testwait.Eventually(t, "every process to hold permits and to upgrade", func() bool {
		return !slices.ContainsFunc(peers, func(p *process) bool {
			return strings.Count(p.output(), "held permits") < soak.Or(15, 200) || !strings.Contains(p.output(), "upgraded")
		})
	})
	testwait.Eventually(t, "all permits to be in use at once", func() bool { return peakUse(t, dir, "pool") >= limit })
	for _, peer := range peers {
		peer.stop(t)
	}
	for _, name := range []string{"pool", "table"} {
		require.Equal(t, limit, peakUse(t, dir, name), "the most permits in use of %s", name)
	}
}

// peakUse replays the peers' log of the given name, and returns the most permits that were in use at once.
func peakUse(t *testing.T, dir, name string) (peak int) {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	inUse := 0
	for _, c := range log {
		inUse--
		if c == '+' {
			inUse += 2
		}
		peak = max(peak, inUse)
	}
	return peak
}
