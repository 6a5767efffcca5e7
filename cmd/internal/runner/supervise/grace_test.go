//go:build unix

package supervise

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestKillPrecedesReleaseAfterBreak(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 5 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			c, err := memory.Open(memory.NewServer(), &memory.Options{TTL: ttl})
			require.NoError(t, err)
			defer c.Close()
			m, err := c.Mutex("x", nil)
			require.NoError(t, err)
			hold, start := locktest.Lock(t, m.Lock), time.Now()
			lock, err := c.Inspect(t.Context(), "x")
			require.NoError(t, err)
			require.NoError(t, c.Break(t.Context(), "x", lock.Entries[0], "stuck"))
			require.Positive(t, untilKill(hold.Context(), start), "TTL %v", ttl)
			require.Less(t, untilKill(hold.Context(), start), time.Since(start), "TTL %v", ttl)
		})
	}
}

func TestGraceTakesAtMostATenthOfTheLimit(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{0: 8 * time.Second, 30 * time.Second: 3 * time.Second, time.Hour: 8 * time.Second} {
		s := &supervisor{cmd: Command{Limit: func() time.Duration { return limit }}}
		s.updateGrace(28 * time.Second)
		require.Equal(t, want, s.grace, "limit %v", limit)
	}
}
