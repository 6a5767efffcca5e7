package main

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
)

// lockctlSharedMutex opens a runner whose clients are goroutines that share one Mutex.
func lockctlSharedMutex(ctx context.Context, env benchEnv) (runner, error) {
	return openSharedMutex(ctx, env, nil)
}

// lockctlRetained is like lockctlSharedMutex, but the Mutex retains the lock while it is uncontended.
func lockctlRetained(ctx context.Context, env benchEnv) (runner, error) {
	return openSharedMutex(ctx, env, &recipes.MutexOptions{Retain: time.Minute})
}

func openSharedMutex(ctx context.Context, env benchEnv, opts *recipes.MutexOptions) (runner, error) {
	client, err := etcd.Dial(ctx, etcdURL(env), &etcd.Options{TTL: sessionTTL})
	if err != nil {
		return nil, err
	}
	c := &clientSet{closers: []func() error{client.Close}}
	mutex, err := client.Mutex(env.name, opts)
	if err != nil {
		_ = c.close() // the first error is the one to report
		return nil, err
	}
	for range env.clients {
		c.cycles = append(c.cycles, mutexCycle(mutex))
	}
	return c, nil
}

// mutexCycle returns a cycleFunc that locks and unlocks mutex.
func mutexCycle[H recipes.Held](mutex recipes.Locker[H]) cycleFunc {
	return func(ctx context.Context, granted func()) error {
		hold, err := mutex.Lock(ctx)
		if err != nil {
			return err
		}
		granted()
		return hold.Unlock(ctx)
	}
}
