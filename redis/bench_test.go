package redis_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/redis"
)

// BenchmarkLockUnlock measures an uncontended lock and unlock.
func BenchmarkLockUnlock(b *testing.B) {
	b.Run("redis", func(b *testing.B) {
		benchmarkLockUnlock(b, mutex(b, dial(b, "redis://"+redisserver.Start(b).Addr(), nil), "bench").Lock)
	})
	b.Run("redlock-5", func(b *testing.B) {
		c, err := redis.DialRedlock(b.Context(), startRedlockServers(b).url(nil), nil)
		require.NoError(b, err)
		b.Cleanup(func() { _ = c.Close() }) // unconfirmed releases do not matter, because the servers stop next
		m, err := c.Mutex("bench", nil)
		require.NoError(b, err)
		benchmarkLockUnlock(b, m.Lock)
	})
}

func benchmarkLockUnlock[H interface{ Unlock(context.Context) error }](b *testing.B, lock func(context.Context) (H, error)) {
	for b.Loop() {
		h, err := lock(b.Context())
		require.NoError(b, err)
		require.NoError(b, h.Unlock(b.Context()))
	}
}
