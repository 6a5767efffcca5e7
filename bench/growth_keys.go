package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
)

// keyCallers is the number of goroutines that use distinct keys concurrently.
const keyCallers = 32

// measureLimiter makes one request for each of env.size keys that the limiter has never seen.
func measureLimiter(ctx context.Context, env growthEnv) ([]report.Count, error) {
	// False rejections are measured at the default timeout, but on a busy machine, it would make Close fail.
	options := &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(10)}}
	if env.quick {
		options.Timeout = time.Minute
	}
	var m measurements
	err := env.withClients(ctx, 1, func(clients []*recipes.Client) (err error) {
		limiter, err := ratelimit.New(clients[0], "api", options)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, limiter.Close(ctx)) }()
		before, _ := memoryUsage()
		var rejected atomic.Int64
		each, err := env.measure(ctx, env.size, func() error {
			return forEach(ctx, env.size, keyCallers, func(ctx context.Context, _, i int) error {
				decision, err := limiter.Allow(ctx, fmt.Sprint("client-", i))
				if !decision.OK {
					rejected.Add(1)
				}
				return err
			})
		})
		after, _ := memoryUsage()
		m.add("New keys per second", 1000/each.millis)
		m.add("Requests per key", each.requests)
		m.add("False rejections", float64(rejected.Load()))
		m.add("MB in the client afterward", (after-before)/1e6)
		return err
	})
	return m, err
}
