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

// measureOnce measures new keys of a Once that already retains env.size results.
func measureOnce(ctx context.Context, env growthEnv) ([]report.Count, error) {
	var m measurements
	var lastKey atomic.Int64
	// Each run includes closing its client, so that the cost of background work is counted.
	run := func(keys, callers int) error {
		return env.withClients(ctx, 1, func(clients []*recipes.Client) error {
			once, err := recipes.NewOnce[string](clients[0], "payments", &recipes.OnceOptions{Keep: env.size})
			if err != nil {
				return err
			}
			return forEach(ctx, keys, callers, func(ctx context.Context, _, _ int) error {
				_, err := once.Do(ctx, fmt.Sprintf("order-%030d", lastKey.Add(1)), func(context.Context, *recipes.Hold) (string, error) {
					return "receipt-0123456789abcdef", nil
				})
				return err
			})
		})
	}
	if err := run(env.size, 1); err != nil {
		return nil, err
	}
	keys := min(10*env.size, 1_000)
	for _, c := range []struct {
		name    string
		callers int
	}{{"1 caller", 1}, {fmt.Sprint(keyCallers, " callers"), keyCallers}} {
		each, err := env.measure(ctx, keys, func() error { return run(keys, c.callers) })
		if err != nil {
			return nil, err
		}
		m.add(c.name+": keys per second", 1000/each.millis)
		m.add(c.name+": requests per key", each.requests)
		m.add(c.name+": KB per key", (each.received+each.sent)/1e3)
	}
	return m, nil
}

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
