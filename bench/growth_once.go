package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/recipes"
)

// measureOnce measures calls and listings while a Once retains env.size results.
func measureOnce(ctx context.Context, env growthEnv) ([]report.Count, error) {
	var m measurements
	err := env.withClients(ctx, 1, func(clients []*recipes.Client) error {
		once, err := recipes.NewOnce[string](clients[0], env.name, &recipes.OnceOptions{Retention: 24 * time.Hour})
		if err != nil {
			return err
		}
		do := func(ctx context.Context, key int, failure error) error {
			_, err := once.Do(ctx, fmt.Sprintf("order-%030d", key), func(context.Context, *recipes.Hold) (string, error) {
				return "receipt-0123456789abcdef", failure
			})
			return err
		}
		var lastKey atomic.Int64
		newKey := func(ctx context.Context, _, _ int) error { return do(ctx, int(lastKey.Add(1)), nil) }
		if err := forEach(ctx, env.size, keyCallers, newKey); err != nil {
			return err
		}
		calls, errRanAgain := min(env.size, 1_000), errors.New("a recorded key ran again")
		for _, c := range []struct {
			name  string
			calls int
			call  func(ctx context.Context, worker, i int) error
		}{
			{"recorded key", calls, func(ctx context.Context, _, i int) error { return do(ctx, 1+i*(env.size/calls), errRanAgain) }},
			{"listing all objects", 20, func(ctx context.Context, _, _ int) error {
				_, err := clients[0].Objects(ctx, recipes.Filter{})
				return err
			}},
			{"new key", calls, newKey},
		} {
			each, err := env.measure(ctx, c.calls, func() error { return forEach(ctx, c.calls, 1, c.call) })
			if err != nil {
				return err
			}
			m.add(c.name+": ms", each.millis)
			m.add(c.name+": requests", each.requests)
			m.add(c.name+": KB", (each.received+each.sent)/1e3)
		}
		return nil
	})
	return m, err
}
