package redis_test

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/redis"
)

// BenchmarkLockUnlock measures an uncontended lock and unlock.
func BenchmarkLockUnlock(b *testing.B) {
	b.Run("redis", func(b *testing.B) {
		c := dial(b, "redis://"+redisserver.Start(b).Addr(), nil)
		m, err := c.Mutex("bench", nil)
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			h, err := m.Lock(b.Context())
			if err == nil {
				err = h.Unlock(b.Context())
			}
			if err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("redlock-5", func(b *testing.B) {
		servers := startRedlockServers(b)
		c, err := redis.DialRedlock(b.Context(), servers.url(nil), nil)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = c.Close() }) // unconfirmed releases do not matter, because the servers stop next
		m, err := c.Mutex("bench", nil)
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			h, err := m.Lock(b.Context())
			if err == nil {
				err = h.Unlock(b.Context())
			}
			if err != nil {
				b.Fatal(err)
			}
		}
	})
}
