package inflight

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A server handles one request at a time, in order, even if its caller has left.
type server struct {
	window        Window
	cost, latency time.Duration

	mu           sync.Mutex
	busyUntil    time.Time
	active, peak int
	longest      time.Duration
}

func (s *server) call(ctx context.Context) error {
	slot, err := s.window.Acquire(ctx, nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.busyUntil = time.Now().Add(max(0, time.Until(s.busyUntil)) + s.cost)
	took := time.Until(s.busyUntil) + s.latency
	s.active++
	s.peak, s.longest = max(s.peak, s.active), max(s.longest, took)
	s.mu.Unlock()
	select {
	case <-time.After(took):
	case <-ctx.Done():
	}
	s.mu.Lock()
	s.active--
	s.mu.Unlock()
	slot.Release(ctx.Err())
	return ctx.Err()
}

func (s *server) burst(t *testing.T, n int) {
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			if err := s.call(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func fill(t *testing.T, w *Window) (slots []Slot) {
	for range InitialSize {
		slot, err := w.Acquire(t.Context(), nil)
		require.NoError(t, err)
		slots = append(slots, slot)
	}
	return slots
}

func acquireAsync(ctx context.Context, w *Window) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := w.Acquire(ctx, nil)
		result <- err
	}()
	synctest.Wait()
	return result
}

func TestBusyServerKeepsAShortBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := &server{cost: 5 * time.Millisecond}, time.Now()
		s.burst(t, 5000)
		require.Less(t, s.longest, 3*minSlow)
		require.Equal(t, 5000*s.cost, time.Since(start), "the server was never idle")
	})
}

func TestDistantServerGetsManyRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{latency: 400 * time.Millisecond}
		s.burst(t, 5000)
		require.Equal(t, MaxSize, s.peak)

		time.Sleep(2 * idleAfter)
		s.cost, s.latency, s.peak = 100*time.Millisecond, 0, 0
		s.burst(t, 1000)
		require.Less(t, s.peak, 2*InitialSize, "an idle window forgets its size")
	})
}

func TestWindowAdaptsToAHigherLatency(t *testing.T) {
	for name, roundTrips := range map[string]int{"one round trip": 1, "one or two round trips": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w Window
				var wg sync.WaitGroup
				start := time.Now()
				for i := range 6000 { // for 30 s, and never idle
					took := time.Millisecond
					if time.Since(start) > 5*time.Second {
						took = 400 * time.Millisecond * time.Duration(1+i%roundTrips)
					}
					wg.Go(func() {
						called := time.Now()
						slot, _ := w.Acquire(t.Context(), nil)
						if called.Sub(start) > 10*time.Second {
							assert.Zero(t, time.Since(called))
						}
						time.Sleep(took)
						slot.Release(nil)
					})
					time.Sleep(5 * time.Millisecond)
				}
				wg.Wait()
			})
		})
	}
}

func TestWindowForgetsAHigherLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{latency: 900 * time.Millisecond}
		s.burst(t, 1)
		s.cost, s.latency = 5*time.Millisecond, 0
		for range 5 * baselineDecay {
			s.burst(t, 1)
		}
		s.longest = 0
		s.burst(t, 5000)
		require.Less(t, s.longest, 3*minSlow)
	})
}

func TestSlowServerDoesNotRaiseTheBaselineWithoutEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{cost: 100 * time.Millisecond}
		s.burst(t, 500)
		require.Equal(t, MinSize, s.window.size)
	})
}

func TestLastingOverloadStillCompletesRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{cost: 5 * time.Millisecond}
		var wg sync.WaitGroup
		var completed atomic.Int64
		const calls = 12_000 // at twice the server's rate
		for range calls {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if s.call(ctx) == nil {
					completed.Add(1)
				}
			})
			time.Sleep(s.cost / 2)
		}
		wg.Wait()
		require.Greater(t, completed.Load(), int64(calls/2*9/10))
	})
}

func TestLateRequestIsSentWhenNoOtherWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Window
		slots := fill(t, &w)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		late := acquireAsync(ctx, &w)
		time.Sleep(90 * time.Millisecond)
		slots[0].Release(nil)
		require.NoError(t, <-late)
	})
}

func TestOutageFailsOnlyThoseThatWaitedThroughIt(t *testing.T) {
	down := errors.New("down")
	for name, c := range map[string]struct {
		took            time.Duration
		replied, failed bool
	}{
		"slow failure":             {took: 3 * time.Second, failed: true},
		"fast failure":             {took: time.Millisecond},
		"another one was answered": {took: 3 * time.Second, replied: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w Window
				slots := fill(t, &w)
				acquireAsync(t.Context(), &w) // these two take any free slots
				acquireAsync(t.Context(), &w)
				early := acquireAsync(t.Context(), &w)
				time.Sleep(c.took)
				recent := acquireAsync(t.Context(), &w)
				if c.replied {
					slots[1].Release(nil)
				}
				slots[0].Release(down)
				synctest.Wait()
				require.Empty(t, recent)
				if c.failed {
					require.ErrorIs(t, <-early, down)
				}
				require.Empty(t, early)
			})
		})
	}
}

func TestAbandonedWaitLeaksNoSlot(t *testing.T) {
	for range 100 { // the cancellation races with the grant
		synctest.Test(t, func(t *testing.T) {
			var w Window
			slots := fill(t, &w)
			ended := make(chan struct{})
			go func() {
				if slot, err := w.Acquire(t.Context(), ended); err == nil {
					slot.Release(nil)
				}
			}()
			synctest.Wait()
			close(ended)
			for _, slot := range slots {
				slot.Release(nil)
			}
			synctest.Wait()
			require.Zero(t, w.active)
		})
	}
}
