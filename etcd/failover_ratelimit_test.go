//go:build unix

package etcd_test

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
)

// TestStockFailoverRejectsNoRequest fails the leader of a cluster with default timings, under limiters with default options.
func TestStockFailoverRejectsNoRequest(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		t.Run(signal.String(), func(t *testing.T) {
			cluster := etcdtest.StartStockCluster(t)
			var limiters []*ratelimit.Limiter
			for range 4 {
				c, err := etcd.Dial(t.Context(), "etcd://"+strings.Join(cluster.Addrs(), ","), nil)
				require.NoError(t, err)
				defer c.Close()
				l, err := ratelimit.New(c, "api", &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(10)}})
				require.NoError(t, err)
				defer func() { assert.NoError(t, l.Close(t.Context())) }()
				limiters = append(limiters, l)
			}
			victim := cluster.Leader(t)
			var calls sync.WaitGroup
			var mu sync.Mutex
			var longest time.Duration
			for i := range 200 {
				if i == 40 {
					require.NoError(t, victim.Server.Process().Signal(signal))
				}
				calls.Go(func() {
					start := time.Now()
					d, err := limiters[i%len(limiters)].Allow(t.Context(), fmt.Sprint(i%100))
					assert.NoError(t, err)
					assert.NoError(t, d.Err())
					mu.Lock()
					defer mu.Unlock()
					longest = max(longest, time.Since(start))
				})
				time.Sleep(25 * time.Millisecond)
			}
			calls.Wait()
			t.Logf("longest decision: %v", longest)
		})
	}
}
