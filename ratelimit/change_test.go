package ratelimit

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/memory"
)

func TestWaiterOnKeySeesLimiterConfigChange(t *testing.T) {
	for burst, want := range map[int64]error{5: nil, 2: ErrTooMany} {
		synctest.Test(t, func(t *testing.T) {
			l := newFleet(t, memory.NewServer(), 1, 1, time.Millisecond, Config{Rate: Rate{1, time.Hour}, Burst: 5})[0]
			_, err := l.WaitN(t.Context(), "ann", 5)
			require.NoError(t, err)
			r, err := l.ReserveN(t.Context(), "ann", 5)
			require.NoError(t, err)
			time.Sleep(time.Minute)
			_, err = Set(t.Context(), l.client, "api", Config{Rate: PerSecond(100), Burst: burst})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err = r.Wait(ctx)
			require.ErrorIs(t, err, want)
		})
	}
}

func TestChangeOfPolicyCarriesSpentTokensOver(t *testing.T) {
	bucket, window := Config{Rate: Rate{100, 24 * time.Hour}, Burst: 100}, Config{Rate: Rate{100, 24 * time.Hour}, Policy: Window}
	for from, to := range map[Config]Config{bucket: window, window: bucket} {
		synctest.Test(t, func(t *testing.T) {
			client := newFleet(t, memory.NewServer(), 1, 1, 0, from)[0].client
			take := func(config Config, n int64) bool {
				_, err := Set(t.Context(), client, "api", config)
				require.NoError(t, err)
				d, err := Take(t.Context(), client, "api", "ann", n, nil)
				require.NoError(t, err)
				return d.OK
			}
			require.True(t, take(from, 30))
			require.False(t, take(to, 71))
			require.True(t, take(to, 70))
		})
	}
}
