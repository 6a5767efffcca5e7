package throttle

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestSchedulerReservesSlotForRenewals(t *testing.T) {
	s := NewScheduler(2)
	require.True(t, s.TryEnter(Normal))
	require.False(t, s.TryEnter(Release))
	require.True(t, s.TryEnter(Renewal))
	require.False(t, s.TryEnter(Renewal))
}

func TestSchedulerLetsDetachedRenewalsUseTheReservedSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(2)
		require.True(t, s.TryEnter(Normal))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, s.Do(inflight.WithRenewal(ctx), Normal, func() error { return nil }))
		require.ErrorIs(t, s.Do(ctx, Normal, func() error { return nil }), context.DeadlineExceeded)
	})
}

func TestSchedulerServesClassesByPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScheduler(1)
		require.True(t, s.TryEnter(Normal))
		var served []Class
		for _, class := range []Class{Bulk, Normal, Release, Renewal} {
			go func() {
				assert.NoError(t, s.Do(t.Context(), class, func() error {
					served = append(served, class)
					return nil
				}))
			}()
			synctest.Wait()
		}
		s.Leave(Normal)
		synctest.Wait()
		require.Equal(t, []Class{Renewal, Release, Bulk, Normal}, served)
	})
}

func TestEnterSlotsLimitEachQueueAndTheTotal(t *testing.T) {
	var slots EnterSlots
	var taken []EnterSlot
	ended := make(chan struct{})
	close(ended) // Acquire fails instead of waiting
	take := func(name string) bool {
		slot, ok := slots.Acquire(t.Context(), ended, driver.Queue{Name: name})
		if ok {
			taken = append(taken, slot)
		}
		return ok
	}
	for range maxEntering {
		require.True(t, take("busy"))
	}
	require.False(t, take("busy"))
	for i := range inflight.InitialSize - maxEntering {
		require.True(t, take(strconv.Itoa(i)))
	}
	require.False(t, take("other"))
	for _, slot := range taken {
		slot.Release()
	}
	require.Empty(t, slots.byQueue)
}

func TestUpdateGateClosesOnConflictAndOpensAfterSlowTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gates UpdateGates
		register, start := driver.Queue{Name: "n"}, time.Now()
		slow, next := gates.Begin(t.Context(), register), gates.Begin(t.Context(), register)
		require.False(t, slow.AfterConflict(t.Context()))
		require.Zero(t, time.Since(start))
		require.True(t, next.AfterConflict(t.Context()))
		require.Equal(t, maxGateTurn, time.Since(start))
		next.End()
		slow.End()
		require.Empty(t, gates.gates)
	})
}
