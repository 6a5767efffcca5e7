package sqldbtest

import (
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// Conflicts tests several clients that repeatedly contend for a lock in a database that aborts conflicting
// transactions. Each attempt must either acquire the lock or report its holder.
func Conflicts(t *testing.T, dial func(t testing.TB) *recipes.LeaseClient) {
	const clients, attempts = 8, 100
	var wg sync.WaitGroup
	for range clients {
		m, err := dial(t).Mutex("job", nil)
		require.NoError(t, err)
		wg.Go(func() {
			for range attempts {
				h, err := m.TryLock(testwait.Context(t))
				if err == nil {
					err = h.Unlock(testwait.Context(t))
				}
				if held := (*recipes.HeldError)(nil); err != nil && !errors.As(err, &held) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}
