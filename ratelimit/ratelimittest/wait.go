package ratelimittest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testLargeRequests checks that concurrent requests for the whole burst all complete, even though each process collects
// only part of the tokens at first.
func testLargeRequests(t *testing.T, env *suite.Env) {
	const burst = 10
	rate := ratelimit.PerSecond(100)
	f := newFleet(t, env)
	limiters := f.joinN(3, options(rate, burst))
	concurrently(limiters, func(_ int, l *ratelimit.Limiter) {
		for range 4 {
			from := time.Since(f.start)
			if _, err := l.WaitN(testwait.Context(t), "", burst); !assert.NoError(t, err) {
				return
			}
			f.record(from, burst)
		}
	})
	require.EqualValues(t, 12*burst, f.total())
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
}

// testWaitInOrder queues several reservations in one process.
func testWaitInOrder(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	l := f.join(options(ratelimit.PerSecond(40), 10))
	f.drain(l, 10)
	var mu sync.Mutex
	var order []int
	var wg sync.WaitGroup
	for i := range 8 {
		r := reserveN(t, l, "", int64(1+i%3))
		if r.Delay() == 0 {
			select {
			case <-r.Ready(): // on a slow machine, the tokens may have accrued already
			default:
				t.Error("Delay is 0, but the reservation is not ready")
			}
		}
		wg.Go(func() {
			select {
			case <-r.Ready():
			case <-time.After(testwait.Timeout):
				t.Error("timed out waiting for a reservation")
			}
			mu.Lock()
			defer mu.Unlock()
			d, err := r.Wait(testwait.Context(t))
			if !assert.NoError(t, err) || !d.OK {
				t.Errorf("%+v", d)
			}
			order = append(order, i)
		})
	}
	require.False(t, f.allow(l, 1).OK, "waiters should take priority")
	wg.Wait()
	require.Len(t, order, 8)

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	f.drain(l, 1)
	_, err := l.WaitN(ctx, "", 10)
	require.ErrorIs(t, err, context.Canceled)
	_, err = l.WaitN(testwait.Context(t), "", 2)
	require.NoError(t, err, "a canceled waiter should not block the queue")
}

// testExactWithWaiters mixes Allow calls and waiters in Exact mode. Every call must get a decision, and new tokens must
// go to the waiters.
func testExactWithWaiters(t *testing.T, env *suite.Env) {
	const burst = 5
	f := newFleet(t, env)
	o := options(noRefill, burst)
	o.Config.Mode = ratelimit.Exact
	l := f.join(o)
	f.drain(l, burst)
	for range 5 {
		var wg sync.WaitGroup
		for range 8 { // some calls arrive before the waiter, and some after
			wg.Go(func() {
				d, err := l.Allow(testwait.Context(t), "")
				if assert.NoError(t, err) && (d.OK || d.Degraded || d.RetryAfter <= 0) {
					t.Errorf("%+v", d)
				}
			})
		}
		r := reserveN(t, l, "", 2)
		wg.Wait()
		require.False(t, f.allow(l, 1).OK)
		r.Cancel()
	}
	r := reserveN(t, l, "", burst)
	set(t, env.Client(t, recipetest.Options{}), name, ratelimit.Config{Rate: ratelimit.PerSecond(50), Burst: burst, Mode: ratelimit.Exact})
	for waiting := true; waiting; {
		select {
		case <-r.Ready():
			waiting = false
		default:
			f.allow(l, 1)
			time.Sleep(time.Millisecond) // simulate work
		}
	}
	_, err := r.Wait(testwait.Context(t))
	require.NoError(t, err)
}

// testReserveAndCancel checks that canceled reservations return all of their tokens.
func testReserveAndCancel(t *testing.T, env *suite.Env) {
	for _, mode := range modes {
		simtime.Subtest(t, string(mode), func(t *testing.T) {
			const burst = 30
			env := *env
			env.Root += string(mode)
			f := newFleet(t, &env)
			o := options(noRefill, burst)
			o.Config.Mode = mode
			l := f.join(o)
			kept := reserveN(t, l, "", 10)
			canceled := reserveN(t, l, "", 10)
			for _, r := range []*ratelimit.Reservation{kept, canceled} {
				testwait.Await(t, r.Ready(), "a reservation of available tokens to be ready")
				require.Zero(t, r.Delay())
			}
			d, err := kept.Wait(testwait.Context(t))
			require.NoError(t, err)
			require.True(t, d.OK)
			kept.Cancel() // a no-op after Wait
			canceled.Cancel()
			canceled.Cancel() // Cancel is idempotent
			_, err = canceled.Wait(testwait.Context(t))
			require.Error(t, err, "Wait should fail after Cancel")
			more := reserveN(t, l, "", 25)
			more.Cancel()
			_, err = more.Wait(testwait.Context(t))
			require.Error(t, err)
			_, err = l.ReserveN(testwait.Context(t), "", burst+1)
			require.Error(t, err)
			f.close(l)
			s := f.inspect(env.Client(t, recipetest.Options{}))
			require.EqualValues(t, burst-10, s.Level, "all unspent tokens should be returned")
			require.EqualValues(t, 10, s.Admitted)
		})
	}
}

// testOutageWait checks that Wait blocks during an outage and succeeds once the store is reachable.
func testOutageWait(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	o := options(ratelimit.PerSecond(1000), 10)
	o.Timeout = 100 * time.Millisecond
	l, link := f.joinWithLink(o)
	testwait.Eventually(t, "a first decision", func() bool { return f.allow(l, 1).OK })
	link.StallBoth()
	testwait.Eventually(t, "the outage to be noticed", func() bool { return f.allow(l, 1).Degraded })
	short, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	_, err := l.Wait(short, "")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	done := make(chan error, 1)
	go func() {
		_, err := l.Wait(testwait.Context(t), "")
		done <- err
	}()
	link.Resume()
	require.NoError(t, <-done)
}

// testSlowStore checks that waiters get their tokens from a store that is slower than Options.Timeout.
func testSlowStore(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	client := env.Client(t, recipetest.Options{})
	for _, mode := range modes {
		o := options(ratelimit.PerSecond(1000), 10)
		o.Config.Mode = mode
		o.Timeout = time.Millisecond // shorter than a commit on any disk
		l, err := ratelimit.New(client, fmt.Sprintf("%s-%v", name, mode), o)
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Close(testwait.Context(t)) })
		for range 3 {
			d, err := l.WaitN(testwait.Context(t), "", 2)
			require.NoError(t, err)
			require.True(t, d.OK)
			require.False(t, d.Degraded)
		}
	}
}
