package leasetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// testOwnLoad checks that a client keeps its locks while its own waiters and listings saturate its connections.
func testOwnLoad(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const ttl = keptTTL
	waiters := 100
	if limited, ok := env.server.(interface{ MaxWaiters() int }); ok { // the load must not saturate the server itself
		waiters = limited.MaxWaiters()
	}
	o := Options{TTL: ttl, Poll: ttl / 8, Link: env.server.Link(t)}
	c := env.client(t, o)
	holds := make([]Hold, 4)
	for i := range holds {
		holds[i] = lock(t, env.mutex(t, c, fmt.Sprint("load/", i)))
	}
	// On a slow link, few requests per second fill the pool, so the test needs little CPU.
	slow, _ := o.Link.(interface {
		Delay(delay, jitter time.Duration)
	})
	if slow != nil {
		slow.Delay(ttl/80, 0) // in proportion, so that a long TTL does not hide a renewal that queues behind the load
	}
	ctx, cancel := context.WithTimeout(t.Context(), ttl)
	defer cancel()
	var load sync.WaitGroup
	for i := range waiters {
		m := env.mutex(t, c, fmt.Sprint("load/", i%len(holds)))
		load.Go(func() {
			_ = m.Do(ctx, func(context.Context, Hold) error { return nil }) // succeeds only after a loss
		})
		if slow != nil {
			load.Go(func() {
				for ctx.Err() == nil {
					_, _ = c.Objects(ctx, recipes.Filter{Prefix: env.prefix}) // listings may time out
				}
			})
		}
	}
	load.Wait()
	if slow != nil {
		slow.Delay(0, 0)
	}
	for _, h := range holds {
		unlock(t, h)
	}
}
