package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/testing/etcdtest"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// addObjects adds an object of ten kinds with the given name.
func addObjects(ctx context.Context, c *recipes.Client, name string) error {
	var errs []error
	check := func(_ any, err error) { errs = append(errs, err) }
	mutex, _ := c.Mutex(name, nil)
	check(mutex.Lock(ctx))
	semaphore, _ := c.Semaphore(name+"/pool", 2, nil)
	check(semaphore.Lock(ctx))
	group, _ := c.Group(name)
	check(group.Join(ctx, nil))
	counter, _ := c.Counter(name)
	check(counter.Add(ctx, 1))
	barrier, _ := c.Barrier(name)
	check(nil, barrier.Set(ctx))
	latch, _ := c.Latch(name, 2)
	check(latch.CountDown(ctx))
	queue, _ := recipes.NewQueue[int](c, name, nil)
	check(queue.Put(ctx, 1, nil))
	check(ratelimit.Set(ctx, c, name, ratelimit.Config{Rate: ratelimit.PerSecond(1)}))
	for _, space := range []string{driver.SpaceRegister, driver.SpaceJob} {
		register, _ := recipes.NewRegisterIn[struct{}](c, space, name)
		check(register.CompareAndSwap(ctx, 0, struct{}{}))
	}
	return errors.Join(errs...)
}

// receivedBytes plays the workload under a root with the given number of other objects, whose names also start with "job". It
// returns what the server has sent in each step.
func receivedBytes(t *testing.T, scheme, addr string, others int) (received []int64) {
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	defer link.Close()
	var bytes atomic.Int64
	link.Observe(func(_ int, dir faultlink.Direction, data []byte) {
		if dir == faultlink.Replies {
			bytes.Add(int64(len(data)))
		}
	})
	root := fmt.Sprintf("/%06d", others)
	s := stage{backend: joinURL(scheme, link.Addr()) + root, direct: joinURL(scheme, addr) + root, size: 40, churn: others / 10}
	c, err := dialQuietly(t.Context(), s.direct)
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, parallel.For(t.Context(), others/10, 16, func(ctx context.Context, i int) error {
		return addObjects(ctx, c, fmt.Sprint("job-", strings.Repeat("x", 100), i))
	}))
	s.play(t, 0, workloadStep{script: `direct barrier set x; direct barrier lift x; direct latch down x --count 1; direct latch rm x`}) // the hourly searches
	for i, step := range workload {
		before := bytes.Load()
		s.play(t, i, step)
		received = append(received, bytes.Load()-before)
	}
	return received
}

// TestOneNameCostsTheSameAmongManyObjects allows for the timing of a step, but not for a listing of the other names of one kind.
func TestOneNameCostsTheSameAmongManyObjects(t *testing.T) {
	t.Parallel()
	for scheme, start := range map[string]func(*testing.T) string{
		"etcd": func(t *testing.T) string { return etcdtest.Start(t).Addr() },
		"zk":   func(t *testing.T) string { return zkserver.Start(t, 1, "maxClientCnxns=0").Addrs()[0] },
	} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			addr := start(t)
			var few []int64
			var played sync.WaitGroup
			played.Go(func() { t.Run("few", func(t *testing.T) { few = receivedBytes(t, scheme, addr, 100) }) })
			defer played.Wait()
			many := receivedBytes(t, scheme, addr, soak.Or(3000, 10_000))
			played.Wait()
			require.Len(t, few, len(many))
			for i, step := range workload {
				t.Logf("%-10s %7d %7d", step.name, few[i], many[i])
				if scheme == "zk" && (step.name == "prefix" || step.name == "cron") { // ZooKeeper cannot list a range of names
					continue
				}
				assert.Less(t, many[i], few[i]+10_000, step.name)
			}
		})
	}
}
