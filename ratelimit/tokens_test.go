package ratelimit

import (
	"sync"
	"sync/atomic"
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

// leaseOf returns n tokens that expire after the given times by the monotonic clock and by the wall clock.
func leaseOf(n int64, monotonic, wall time.Duration, charged bool) *tokens {
	var lease tokens
	lease.add(n, int64(monotonic), time.Now().Add(wall).UnixNano(), charged)
	return &lease
}

// The monotonic clock stops during a suspend, and the wall clock can be set back.
func TestTokensExpireByEitherClock(t *testing.T) {
	for name, ttl := range map[string][2]time.Duration{"monotonic": {time.Second, time.Hour}, "wall": {time.Hour, time.Second}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, now := time.Now(), int64(time.Second)
				spent, reserved, canceled := leaseOf(9, ttl[0], ttl[1], false), leaseOf(9, ttl[0], ttl[1], false), leaseOf(9, ttl[0], ttl[1], false)
				generation, _ := reserved.reserve(2)
				canceled.reserve(2)
				time.Sleep(time.Second)

				_, _, ok := spent.spend(1, start)
				require.False(t, ok)
				require.False(t, reserved.spendReserved(2, generation, now))
				canceled.unreserve(2, generation, now)
				for _, lease := range []*tokens{spent, reserved, canceled} {
					require.Zero(t, lease.free.Load(), "a new grant would extend these tokens")
				}
			})
		})
	}
}

// The record already counts charged tokens as spent, so returning or keeping them would add them to the budget again.
func TestChargedTokensAreNeverReturned(t *testing.T) {
	report := func(lease *tokens) [2]int64 {
		unspent, returned, _ := lease.report(0)
		return [2]int64{unspent, returned}
	}
	lease := leaseOf(5, time.Hour, time.Hour, true)
	require.Equal(t, [2]int64{0, 0}, report(lease))
	lease.reserve(3)
	lease.returnAll()
	require.Equal(t, [2]int64{0, 0}, report(lease))

	lease = leaseOf(5, time.Hour, time.Hour, true)
	lease.trim(3)
	require.Equal(t, [2]int64{0, 0}, report(lease))

	lease = leaseOf(5, time.Hour, time.Hour, true)
	lease.spend(4, time.Now())
	require.Equal(t, [2]int64{0, 0}, report(lease), "never negative")

	lease = leaseOf(5, time.Hour, time.Hour, false)
	lease.trim(0)
	lease.drop()
	lease.confirmReturned(5)
	require.Equal(t, [2]int64{0, 0}, report(lease), "never negative")
}

// An earlier time would let the bucket refill before the tokens were spent.
func TestTokensReportWhenTheyWereSpent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, lease := time.Now(), leaseOf(5, time.Hour, time.Hour, false)
		generation, _ := lease.reserve(1)
		for _, spend := range []func(now int64){
			func(int64) { lease.spend(1, start) },
			func(now int64) { lease.spendReserved(1, generation, now) },
		} {
			time.Sleep(time.Second)
			now := int64(time.Since(start))
			spend(now)
			_, _, spentAt := lease.report(now + int64(time.Second))
			require.Equal(t, now+spentAtResolution, spentAt)
		}
	})
}

func TestConcurrentCallersNeverShareAToken(t *testing.T) {
	const total = 3_000_000 // enough for the scheduler to preempt callers on one CPU
	start, lease := time.Now(), leaseOf(total, time.Hour, time.Hour, false)
	spend := func() bool { _, _, ok := lease.spend(1, start); return ok }
	reserve := func() bool { _, ok := lease.reserve(1); return ok }
	var spent atomic.Int64
	var wg sync.WaitGroup
	for _, take := range []func() bool{spend, spend, spend, reserve} {
		wg.Go(func() {
			var n int64
			for take() {
				n++
			}
			spent.Add(n)
		})
	}
	wg.Wait()
	require.EqualValues(t, total, spent.Load())
}
