package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A fault returns whether a request hangs, or else its error.
type fault func(name string, write bool) (hangs bool, err error)

var faults = map[string]fault{
	"silent":      func(string, bool) (bool, error) { return true, nil },
	"refusing":    func(string, bool) (bool, error) { return false, errors.New("connection refused") },
	"writes hang": func(_ string, write bool) (bool, error) { return write, nil },
}

// A faultyStore applies its fault while it is down.
type faultyStore struct {
	driver.Store
	fault    fault
	down     atomic.Bool
	requests atomic.Int64
}

func (s *faultyStore) request(ctx context.Context, name string, write bool) error {
	s.requests.Add(1)
	for s.down.Load() {
		if hangs, err := s.fault(name, write); !hangs {
			return err
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (s *faultyStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if err := s.request(ctx, scope.Name, false); err != nil {
		return nil, err
	}
	return s.Store.List(ctx, scope)
}

func (s *faultyStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if err := s.request(ctx, old.Queue.Name, true); err != nil {
		return driver.Entry{}, err
	}
	return s.Store.Swap(ctx, old, value)
}

// An outageTest has a client whose store has just gone down, and a limiter that has used the key "known".
type outageTest struct {
	*testing.T
	store   *faultyStore
	client  *recipes.Client
	limiter *Limiter
}

func runOutage(t *testing.T, f fault, policy Unavailable, test func(outageTest)) {
	synctest.Test(t, func(t *testing.T) {
		o := outageTest{T: t, store: &faultyStore{Store: newStore(t, memory.NewServer(), nil), fault: f}}
		o.client = clientOf(t, o.store)
		t.Cleanup(func() { _ = o.client.Close() })
		o.limiter = o.open("api", Options{OnUnavailable: policy})
		require.True(t, mustAllow(t, o.limiter, "known").OK)
		time.Sleep(time.Millisecond)
		o.store.down.Store(true)
		test(o)
	})
}

func forEachFault(t *testing.T, policy Unavailable, test func(outageTest)) {
	for name, f := range faults {
		t.Run(name, func(t *testing.T) { runOutage(t, f, policy, test) })
	}
}

func (o outageTest) open(name string, opts Options) *Limiter {
	opts.Config = Config{Rate: Rate{100, time.Minute}, Burst: 20}
	l, err := New(o.client, name, &opts)
	require.NoError(o, err)
	o.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// degradedAfter checks that a request is decided without the store, and returns how long that took.
func (o outageTest) degradedAfter(l *Limiter, key string) time.Duration {
	start := time.Now()
	d, err := l.Allow(o.Context(), key)
	assert.NoError(o, err)
	assert.True(o, d.Degraded, key)
	return time.Since(start)
}

func TestDecisionsWaitThroughAnElection(t *testing.T) {
	forEachFault(t, FailClosed, func(o outageTest) {
		for election := range 2 {
			o.store.down.Store(true)
			time.AfterFunc(2*time.Second, func() { o.store.down.Store(false) })
			var calls sync.WaitGroup
			for i := range 3 * maxNewKeyRounds {
				key := fmt.Sprint(election, "-", i)
				if i%50 == 0 {
					key = "known"
				}
				calls.Go(func() {
					d, err := o.limiter.Allow(o.Context(), key)
					assert.NoError(o, err)
					assert.NoError(o, d.Err())
				})
				time.Sleep(time.Millisecond)
			}
			calls.Wait()
			time.Sleep(time.Minute)
		}
	})
}

func TestEstablishedOutageDelaysNoDecision(t *testing.T) {
	forEachFault(t, FailOpen, func(o outageTest) {
		other := o.open("other", Options{OnUnavailable: FailOpen})
		var first sync.WaitGroup
		first.Go(func() { assert.Equal(o, DefaultTimeout, o.degradedAfter(o.limiter, "first")) })
		time.Sleep(time.Second)
		require.Equal(o, DefaultTimeout-time.Second, o.degradedAfter(other, "second"))
		first.Wait()
		for i, pause := range []time.Duration{0, time.Second, 10 * time.Second, 2 * time.Minute} {
			time.Sleep(pause)
			for _, key := range []string{"known", "first", fmt.Sprint(i)} {
				require.Zero(o, o.degradedAfter(o.limiter, key))
				require.Zero(o, o.degradedAfter(other, key))
			}
			start := time.Now()
			_, err := other.Wait(o.Context(), fmt.Sprint("waiter", i))
			require.NoError(o, err)
			require.Zero(o, time.Since(start))
		}
	})
}

func TestOutageEndsWithoutCallers(t *testing.T) {
	forEachFault(t, FailClosed, func(o outageTest) {
		o.degradedAfter(o.limiter, "first")
		time.Sleep(time.Minute)
		before := o.store.requests.Load()
		time.Sleep(10 * time.Second)
		require.Less(o, o.store.requests.Load()-before, int64(30), "only one key probes the store")

		require.ErrorIs(o, mustAllow(o, o.limiter, "known").Err(), recipes.ErrUnavailable)
		synctest.Wait()
		o.store.down.Store(false)
		for o.limiter.outage() != nil {
			time.Sleep(10 * time.Millisecond)
			require.Less(o, time.Since(o.limiter.start), 75*time.Second)
		}
		for _, key := range []string{"known", "new"} {
			require.NoError(o, mustAllow(o, o.limiter, key).Err())
		}
	})
}

func TestKeyForgetsAnOutageThatHasEnded(t *testing.T) {
	runOutage(t, faults["refusing"], FailClosed, func(o outageTest) {
		o.degradedAfter(o.limiter, "first")
		o.degradedAfter(o.limiter, "second")
		synctest.Wait()
		o.store.down.Store(false)
		time.Sleep(2 * maxBriefTimeout)
		require.NoError(o, mustAllow(o, o.limiter, "second").Err())
	})
}

func TestClosedLimiterLeavesNoOutageBehind(t *testing.T) {
	runOutage(t, faults["silent"], FailClosed, func(o outageTest) {
		o.degradedAfter(o.limiter, "known")
		start := time.Now()
		_ = o.limiter.Close(o.Context())
		require.LessOrEqual(o, time.Since(start), maxBriefTimeout)
		o.store.down.Store(false)
		require.NoError(o, mustAllow(o, o.open("other", Options{}), "").Err())
	})
}

func TestStuckKeysDoNotKeepOthersFromTheStore(t *testing.T) {
	stuck := func(name string, _ bool) (bool, error) { return strings.Contains(name, "stuck"), nil }
	runOutage(t, stuck, FailClosed, func(o outageTest) {
		for round := range 6 {
			var waited time.Duration
			for range 50 {
				waited += o.degradedAfter(o.limiter, "stuck-1") + o.degradedAfter(o.limiter, "stuck-2")
				time.Sleep(100 * time.Millisecond)
			}
			if d := mustAllow(o, o.limiter, "known"); round >= 2 { // until then, nothing shows that other keys work
				require.NoError(o, d.Err())
				require.Zero(o, waited)
			}
		}
	})
}

func TestEachLimiterKeepsItsOwnTimeout(t *testing.T) {
	runOutage(t, faults["silent"], FailClosed, func(o outageTest) {
		require.Equal(o, time.Millisecond, o.degradedAfter(o.open("hasty", Options{Timeout: time.Millisecond}), ""))
		time.AfterFunc(time.Second, func() { o.store.down.Store(false) })
		require.NoError(o, mustAllow(o, o.limiter, "known").Err())
	})
}

func TestPolicyDecidesBeforeTheCallersDeadline(t *testing.T) {
	runOutage(t, faults["silent"], FailOpen, func(o outageTest) {
		ctx, cancel := context.WithTimeout(o.Context(), time.Second)
		defer cancel()
		start := time.Now()
		d, err := o.limiter.Allow(ctx, "known")
		require.NoError(o, err)
		require.True(o, d.OK && d.Degraded)
		require.Equal(o, time.Second/2, time.Since(start))
	})
}
