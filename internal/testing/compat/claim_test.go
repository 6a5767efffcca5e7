package compat_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestWorkersRaceForItems runs current workers beside those of the last release that claimed items differently.
// With a backlog, they bypass the dispatch lock and race. Each worker replaces item n with n+1, and exits if n was
// delivered before.
func TestWorkersRaceForItems(t *testing.T) {
	soak.Only(t)
	const chains, length, spacing = 8, 30, 1_000_000
	current := buildPeer(t, workingTree)
	for name, release := range map[string]string{
		"etcd": secondRelease, "ZooKeeper": secondRelease,
		"PostgreSQL": thirdRelease, "MariaDB": thirdRelease, "SQLite": thirdRelease, "Redis": thirdRelease,
	} {
		t.Run(name, func(t *testing.T) {
			old, backend := buildPeer(t, release), stores()[name](t)
			if release == thirdRelease {
				backend = withRecipes(backend)
			}
			url, dir := backend(t), t.TempDir()
			var workers []*process
			for _, program := range []string{old, current, old, current} {
				w := run(t, program, "work", url, dir)
				w.waitForLine(t, "began queue")
				workers = append(workers, w)
			}
			q := openRelay(t, url)
			for i := 1; i < chains; i++ { // the first worker has started chain 0
				_, err := q.Put(t.Context(), i*spacing, nil)
				require.NoError(t, err)
			}
			for i := range chains {
				testwait.Eventually(t, fmt.Sprint("chain ", i, " to advance"), func() bool {
					_, err := os.Stat(filepath.Join(dir, fmt.Sprint("item-", i*spacing+length)))
					return err == nil
				})
			}
			for _, w := range slices.Backward(workers) {
				w.stop(t)
			}
			left, err := q.Len(t.Context())
			require.NoError(t, err)
			require.Equal(t, chains, left, "each chain has exactly one item")
		})
	}
}

// openRelay returns the queue that the peers' "work" command processes.
func openRelay(t *testing.T, url string) *recipes.Queue[int] {
	q, err := recipes.NewQueue[int](dial(t, url), "v1/relay", nil)
	require.NoError(t, err)
	return q
}
