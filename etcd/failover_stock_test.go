//go:build unix

package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// TestStockFailover fails one member of a cluster with default timings, under clients with default options. Run it with
// -v to see the longest pause of each type of client.
func TestStockFailover(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	faults := map[string]func(*testing.T, *etcdtest.StockMember){
		"killed": func(t *testing.T, m *etcdtest.StockMember) { m.Server.Stop(t) },
		"paused": func(t *testing.T, m *etcdtest.StockMember) {
			require.NoError(t, m.Server.Process().Signal(syscall.SIGSTOP))
		},
		"partitioned": func(_ *testing.T, m *etcdtest.StockMember) { m.Isolate() },
		"disconnected": func(_ *testing.T, m *etcdtest.StockMember) {
			m.Isolate()
			m.Link.Stall(faultlink.Both)
		},
	}
	for name, fail := range faults {
		for _, role := range []string{"leader", "follower"} {
			t.Run(name+" "+role, func(t *testing.T) {
				cluster := etcdtest.StartStockCluster(t)
				w := startWorkload(t, cluster.Addrs())
				victim := cluster.Leader(t)
				if role == "follower" {
					victim = cluster.Members[(slices.Index(cluster.Members, victim)+1)%3]
				}
				start := time.Now()
				fail(t, victim)
				cluster.Leader(t, victim)
				election := time.Since(start)
				time.Sleep(etcd.DefaultTTL + time.Second) // long enough to lose a lock
				pauses := w.finish(t)
				t.Logf("leader after %v; longest pauses: %v", election.Round(100*time.Millisecond), pauses)

				// A waiter notices a silent member at its next renewal.
				const detection, renewal = 4 * time.Second, etcd.DefaultTTL / 4
				assert.Less(t, pauses["requests"], election+detection)
				for _, kind := range []string{"short-lived", "long-lived", "Open", "watch"} {
					assert.Less(t, pauses[kind], max(election, renewal)+detection, kind)
				}
			})
		}
	}
}

// A workload runs clients of several types in loops, and records the longest pause of each type.
type workload struct {
	ctx     context.Context
	stop    context.CancelFunc
	running sync.WaitGroup
	holds   []*recipes.Hold
	waiters []*attempt

	mu     sync.Mutex
	pauses map[string]time.Duration
}

func startWorkload(t *testing.T, addrs []string) *workload {
	w := &workload{pauses: map[string]time.Duration{}}
	w.ctx, w.stop = context.WithCancel(context.Background())
	url := "etcd://" + strings.Join(addrs, ",")
	dialed := func() *recipes.Client {
		c, err := etcd.Dial(w.ctx, url, nil)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, c.Close()) })
		return c
	}
	for i := range 3 {
		w.loop(t, "short-lived", func() error {
			c, err := etcd.Dial(context.Background(), url, nil)
			if err != nil {
				return err
			}
			return errors.Join(holdBriefly(c, "short-lived"), c.Close())
		})
		long := dialed()
		w.loop(t, "long-lived", func() error { return holdBriefly(long, "long-lived") })

		user, err := clientv3.New(clientv3.Config{
			Endpoints: addrs, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second, Logger: zap.NewNop(),
		})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, user.Close()) })
		opened := openWithClient(t, user, 0)
		t.Cleanup(func() { assert.NoError(t, opened.Close()) })
		w.loop(t, "Open", func() error { return holdBriefly(opened, "Open") })

		name := fmt.Sprint("steady-", i)
		w.holds = append(w.holds, lock(t, dialed(), name))
		w.waiters = append(w.waiters, lockAsync(t.Context(), mutex(t, dialed(), name)))
		w.startRequests(t, dialed(), dialed(), name)
	}
	t.Cleanup(func() {
		w.stop()
		w.running.Wait()
	})
	time.Sleep(2*time.Second + retry.Jitter(etcd.DefaultTTL/4)) // vary the time since the last renewal
	return w
}

func holdBriefly(c *recipes.Client, name string) error {
	m, err := c.Mutex(name, nil)
	if err != nil {
		return err
	}
	return m.Do(context.Background(), func(ctx context.Context, _ *recipes.Hold) error { return retry.Sleep(ctx, 100*time.Millisecond) })
}

// startRequests writes a register with the short timeout of a rate limiter, and watches it as a console would.
func (w *workload) startRequests(t *testing.T, writer, watcher *recipes.Client, name string) {
	register, err := recipes.NewRegister[int](writer, name)
	require.NoError(t, err)
	w.loop(t, "requests", func() error {
		for retry.Sleep(w.ctx, 50*time.Millisecond) == nil {
			ctx, cancel := context.WithTimeout(w.ctx, 250*time.Millisecond)
			_, err := register.Update(ctx, func(n int) (int, error) { return n + 1, nil })
			cancel()
			if err == nil {
				break
			}
		}
		return nil
	})
	watched, err := recipes.NewRegister[int](watcher, name)
	require.NoError(t, err)
	w.running.Go(func() {
		last := time.Now()
		for _, err := range watched.Watch(w.ctx) {
			assert.NoError(t, err)
			w.record("watch", last)
			last = time.Now()
		}
		w.record("watch", last)
	})
}

func (w *workload) loop(t *testing.T, kind string, step func() error) {
	w.running.Go(func() {
		for w.ctx.Err() == nil {
			start := time.Now()
			assert.NoError(t, step(), kind)
			w.record(kind, start)
		}
	})
}

func (w *workload) record(kind string, start time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pauses[kind] = max(w.pauses[kind], time.Since(start).Round(100*time.Millisecond))
}

// finish stops the loops, and checks that the steady holders and their waiters were not interrupted.
func (w *workload) finish(t *testing.T) map[string]time.Duration {
	w.stop()
	w.running.Wait()
	for i, hold := range w.holds {
		require.NoError(t, context.Cause(hold.Context()))
		unlock(t, hold)
		unlock(t, w.waiters[i].Granted(t))
	}
	return w.pauses
}
