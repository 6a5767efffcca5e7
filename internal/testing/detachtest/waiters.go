package detachtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// RunWaiterCosts checks that the bytes which a poll and a release by ID read do not grow with the wait queue, and that all
// waiters can give up together. dial opens a client of the server at addr, or of a proxy for it.
func RunWaiterCosts(t *testing.T, addr string, dial func(ctx context.Context, addr string) (*recipes.Client, error)) {
	tier.RealTime(t) // a waiter's TTL is fixed
	link, err := faultlink.New(addr)
	require.NoError(t, err)
	t.Cleanup(link.Close)
	c := &crowd{t: t, ctx: detach.WithCaller(testwait.Context(t), "")}
	link.Observe(func(_ int, dir faultlink.Direction, data []byte) {
		if dir == faultlink.Replies {
			c.received.Add(int64(len(data)))
		}
	})
	c.client, err = dial(c.ctx, link.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.client.Close()) })
	First(t, c.client, crowdedLock)

	few, many := c.measure(48), c.measure(192)
	for step, bytes := range few {
		t.Logf("%s reads %d bytes with 48 waiters, and %d with 192", step, bytes, many[step])
		assert.Less(t, many[step], bytes*3/2, step)
	}
	c.each(func(id string) { c.release(id, 1) })
	lock, err := c.client.Inspect(c.ctx, crowdedLock)
	require.NoError(t, err)
	require.Empty(t, lock.Waiters())
}

const crowdedLock = "crowded"

// A crowd is the detached waiters of one lock.
type crowd struct {
	t        *testing.T
	ctx      context.Context
	client   *recipes.Client
	received atomic.Int64
	ids      []string
}

// measure adds waiters until there are n, and returns the bytes that each kind of step reads.
func (c *crowd) measure(n int) map[string]int64 {
	for len(c.ids) < n {
		c.ids = append(c.ids, fmt.Sprint(n, "-", len(c.ids)))
	}
	c.each(c.poll)
	costs := map[string]int64{}
	for name, step := range map[string]func(id string){
		"a poll":                     func(string) {},
		"a release of an unknown ID": func(id string) { c.release("unknown-"+id, 0) },
		"a release": func(id string) {
			c.release(id, 1)
			c.ids = slices.DeleteFunc(c.ids, func(other string) bool { return other == id })
		},
	} {
		var samples []int64
		for range 5 {
			before := c.received.Load()
			step(c.ids[len(c.ids)-1])
			c.poll(c.ids[0]) // lasts long enough for what the step makes the watches read
			samples = append(samples, c.received.Load()-before)
		}
		slices.Sort(samples)
		costs[name] = samples[1] // background requests add to some samples, and a late read can be missing from one
	}
	return costs
}

func (c *crowd) each(f func(id string)) {
	var wg sync.WaitGroup
	for _, id := range c.ids {
		wg.Go(func() { f(id) })
	}
	wg.Wait()
}

func (c *crowd) poll(id string) {
	now := time.Now()
	w := &detach.Wait{Since: now, Until: now.Add(time.Hour), Poll: now.Add(40 * time.Millisecond)}
	_, err := c.client.AcquireDetached(detach.WithWait(c.ctx, w), crowdedLock, time.Hour, &recipes.DetachedOptions{ID: id})
	assert.ErrorIs(c.t, err, detach.ErrWaiting)
}

func (c *crowd) release(id string, waiters int) {
	_, evicted, err := c.client.CancelDetached(c.ctx, id, crowdedLock)
	assert.NoError(c.t, err)
	assert.Equal(c.t, waiters, evicted, id)
}
