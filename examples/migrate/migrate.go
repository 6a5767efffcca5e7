// Package migrate shows how to move from another library's lock to a lockctl lock by holding both during
// the rollout. See docs/guides/migrating.md for the steps.
package migrate

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// Work is the work that the locks protect. Its context is canceled when either lock is lost.
type Work func(ctx context.Context, token uint64) error

// FromPath runs work while it holds two locks: the lock that Curator or etcd's concurrency package keeps at
// a path, and the new lock, next, which can be in any store.
func FromPath(ctx context.Context, client *recipes.Client, next recipes.Locker[*recipes.Hold], work Work) error {
	old, err := client.Mutex("old/payouts", &recipes.MutexOptions{Path: "/locks/payouts"})
	if err != nil {
		return err
	}
	both, err := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{"old": old, "next": next})
	if err != nil {
		return err
	}
	return recipes.Do(ctx, both, func(ctx context.Context, hold *recipes.MultiHold) error {
		return work(ctx, hold.Tokens()["next"])
	})
}

// FromRedsync runs work while it holds both the new lock, next, and redsync's lock on the Redlock servers.
// The calls are nested because a [recipes.Multi] accepts only locks that have fencing tokens.
func FromRedsync(ctx context.Context, redlock *recipes.UnfencedClient, next *recipes.Mutex, work Work) error {
	old, err := redlock.Mutex("payouts", nil) // the name passed to redsync's NewMutex
	if err != nil {
		return err
	}
	return next.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
		return old.Do(ctx, func(ctx context.Context, _ *recipes.UnfencedHold) error {
			return work(ctx, hold.Token())
		})
	})
}
