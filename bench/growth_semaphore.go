package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	semaphoreClients = 10 // the number of clients that share the users
	timedHandoffs    = 8
)

// measureSemaphore measures a semaphore with a limit of env.size.
func measureSemaphore(ctx context.Context, env growthEnv) ([]report.Count, error) {
	var m measurements
	err := withSemaphores(ctx, env, "handoff", 2, func(s []*recipes.Semaphore) error { return measureHandoffs(ctx, env, s[0], s[1], &m) })
	for _, percent := range []int{90, 200} {
		if err != nil {
			break
		}
		err = withSemaphores(ctx, env, fmt.Sprint("load-", percent), semaphoreClients, func(s []*recipes.Semaphore) error {
			return measureLoad(ctx, env, s, percent, &m)
		})
	}
	return m, err
}

// measureLoad measures a busy semaphore, whose number of users is the given percentage of its limit. Utilization depends
// on the machine's speed, so it also reports what an acquisition costs the clients, including its release.
func measureLoad(ctx context.Context, env growthEnv, semaphores []*recipes.Semaphore, percent int, m *measurements) error {
	var inUse, acquisitions float64
	total, err := env.measure(ctx, 1, func() (err error) {
		inUse, acquisitions, err = measureUtilization(ctx, env, semaphores, env.size*percent/100)
		return err
	})
	load := fmt.Sprintf("Users at %d%% of the limit: ", percent)
	m.add(load+"% of the possible permits in use", inUse)
	m.add(load+"requests per acquisition", total.requests/acquisitions)
	m.add(load+"KB received per acquisition", total.received/1e3/acquisitions)
	m.add(load+"client CPU ms per acquisition", total.cpuMillis/acquisitions)
	return err
}

// withSemaphores calls f with n handles of one semaphore, each with its own client.
func withSemaphores(ctx context.Context, env growthEnv, name string, n int, f func([]*recipes.Semaphore) error) error {
	return env.withClients(ctx, n, func(clients []*recipes.Client) (err error) {
		semaphores := make([]*recipes.Semaphore, n)
		for i, c := range clients {
			semaphores[i], err = c.Semaphore(name, env.size, nil)
			if err != nil {
				return err
			}
		}
		return f(semaphores)
	})
}

// measureHandoffs has holder acquire every permit, and then pass some of them to waiter, one at a time.
func measureHandoffs(ctx context.Context, env growthEnv, holder, waiter *recipes.Semaphore, m *measurements) error {
	holds := make([]*recipes.Hold, env.size)
	fill, err := env.measure(ctx, env.size, func() error {
		return forEach(ctx, env.size, 1, func(_ context.Context, _, i int) (err error) {
			holds[i], err = holder.Lock(ctx)
			return err
		})
	})
	if err != nil {
		return err
	}
	handoff, err := env.measure(ctx, timedHandoffs, func() error {
		return forEach(ctx, timedHandoffs, 1, func(_ context.Context, _, i int) error {
			g, ctx := errgroup.WithContext(ctx)
			g.Go(func() error {
				_, err := waiter.Lock(ctx) // closing the client releases the permit
				return err
			})
			// Polling for the waiter would add requests, so allow it ample time to start waiting.
			g.Go(func() error { return errors.Join(retry.Sleep(ctx, env.window/20), holds[i].Unlock(ctx)) })
			return g.Wait()
		})
	})
	if err != nil {
		return err
	}
	holds = slices.Delete(holds, 0, timedHandoffs)
	n := len(holds)
	held, _ := memoryUsage()
	err = forEach(ctx, n, 1, func(ctx context.Context, _, i int) error { return holds[i].Unlock(ctx) })
	clear(holds)
	released, _ := memoryUsage()
	m.add("Requests to acquire a free permit", fill.requests)
	m.add("Requests per handoff", handoff.requests)
	m.add("KB per hold", (held-released)/1e3/float64(n))
	return err
}

// measureUtilization has users repeatedly hold a permit for a sixth of the window on average. After a warm-up, it
// measures how many permits are in use, as a percentage of the number that these users could hold. The number of
// acquisitions includes the warm-up.
func measureUtilization(ctx context.Context, env growthEnv, semaphores []*recipes.Semaphore, users int) (inUse, acquisitions float64, err error) {
	meanHold := env.window / 6
	start, warmUp := time.Now(), 3*meanHold
	end := warmUp + env.window
	waitCtx, cancel := context.WithTimeout(ctx, end)
	defer cancel()
	var held atomic.Int64 // nanoseconds within the window
	var acquired atomic.Int64
	var g errgroup.Group
	for user := range users {
		g.Go(func() error {
			for {
				hold, err := semaphores[user%len(semaphores)].Lock(waitCtx)
				if err != nil && waitCtx.Err() != nil {
					return ctx.Err()
				}
				if err != nil {
					return err
				}
				acquired.Add(1)
				from := time.Since(start)
				_ = retry.Sleep(waitCtx, meanHold/2+rand.N(meanHold)) // the window's end cuts the hold short
				held.Add(int64(max(0, min(time.Since(start), end)-max(from, warmUp))))
				if err := hold.Unlock(ctx); err != nil {
					return err
				}
			}
		})
	}
	err = g.Wait()
	return 100 * float64(held.Load()) / float64(env.window) / float64(min(users, env.size)), float64(max(1, acquired.Load())), err
}
