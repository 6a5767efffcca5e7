package ratelimit

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTokensLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, until := time.Now(), time.Now().Add(time.Second)
		now := func() int64 { return int64(time.Since(start)) }
		var lease tokens
		spend := func(n int64) bool {
			_, _, ok := lease.spend(n, start)
			return ok
		}
		report := func() [2]int64 {
			unspent, returned, _ := lease.report(now())
			return [2]int64{unspent, returned}
		}
		require.False(t, spend(1))
		lease.add(10, int64(time.Second), until.UnixNano(), false)
		require.True(t, spend(3))
		generation, ok := lease.reserve(4)
		require.True(t, ok)
		require.False(t, spend(4), "reserved tokens should not be free")
		require.Equal(t, [2]int64{7, 0}, report())
		lease.trim(1)
		require.Equal(t, [2]int64{5, 2}, report())
		lease.confirmReturned(2)
		require.True(t, lease.spendReserved(1, generation, now()))
		lease.unreserve(3, generation, now())
		require.Equal(t, [2]int64{4, 0}, report())

		lease.hasWaiters.Store(true)
		require.False(t, spend(1), "waiters should take priority")
		lease.hasWaiters.Store(false)
		generation, ok = lease.reserve(2)
		require.True(t, ok)
		time.Sleep(time.Second)
		require.False(t, spend(1), "the tokens should have expired")
		require.False(t, lease.spendReserved(2, generation, now()))
		require.Equal(t, [2]int64{0, 0}, report())
	})
}
