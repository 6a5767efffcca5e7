package gocronlock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestSlowClockDoesNotRepeatTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := memory.Open(memory.NewServer(), nil)
		require.NoError(t, err)
		defer client.Close()
		start := time.Now()
		run := func(tick, skew time.Duration) error {
			time.Sleep(time.Until(start.Add(tick - skew)))
			locker, err := NewLocker(client, nil)
			require.NoError(t, err)
			locker.now = func() time.Time { return time.Now().Add(skew) }
			lock, err := locker.Lock(t.Context(), "report")
			if err != nil {
				return err
			}
			return lock.Unlock(t.Context())
		}
		require.NoError(t, run(time.Minute, 0))
		require.ErrorIs(t, run(time.Minute, -10*time.Second), recipes.ErrHeld)
		require.NoError(t, run(2*time.Minute, -10*time.Second))
		require.NoError(t, run(48*time.Hour+3*time.Minute, 48*time.Hour))
		require.NoError(t, run(4*time.Minute, 0), "a clock that was far ahead should not stall the job")
	})
}
