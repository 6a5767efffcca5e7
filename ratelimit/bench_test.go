package ratelimit

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

// BenchmarkAllow measures the fast path, in which the lease covers the request.
func BenchmarkAllow(b *testing.B) {
	for _, key := range []string{"", "tenant"} {
		b.Run("key="+key, func(b *testing.B) {
			c := clientOf(b, newStore(b, memory.NewServer(), nil))
			defer c.Close()
			l := mustNew(b, c, &Options{Config: Config{Rate: PerSecond(1_000_000_000), Burst: 1_000_000_000}})
			defer func() { require.NoError(b, l.Close(context.Background())) }()
			ctx := context.Background()
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := l.Allow(ctx, key); err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
}
