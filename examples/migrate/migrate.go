// Package migrate has what a program runs while it moves from another library's lock to one of lockctl:
// it holds both. docs/guides/migrating.md has the steps.
package migrate

import (
	"context"
	"errors"

	"github.com/lockctl/lockctl/recipes"
)

// Work is what the lock protects. Its context ends when either lock is lost.
type Work func(ctx context.Context, token uint64) error

// FromPath works under the lock that Curator or etcd's concurrency package has at a path, and under the
// next one, which may be in any store.
func FromPath(ctx context.Context, client *recipes.Client, next recipes.Locker[*recipes.Hold], work Work) error {
	old, err := client.Mutex("old/payouts", &recipes.MutexOptions{Path: "/locks/payouts"})
	if err != nil {
		return err
	}
	both, err := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{"old": old, "next": next})
	if err != nil {
		return err
	}
	hold, err := both.Lock(ctx)
	if err != nil {
		return err
	}
	err = work(hold.Context(), hold.Tokens()["next"])
	return errors.Join(err, hold.Unlock(ctx))
}

// FromRedsync works under the next lock, and that of redsync on the servers of the client. A Multi takes
// only locks with tokens, so one is held inside the other.
func FromRedsync(ctx context.Context, redlock *recipes.UnfencedClient, next *recipes.Mutex, work Work) error {
	old, err := redlock.Mutex("payouts", nil) // the name that redsync's NewMutex was given
	if err != nil {
		return err
	}
	return next.Do(ctx, func(ctx context.Context, hold *recipes.Hold) error {
		return old.Do(ctx, func(ctx context.Context, _ *recipes.UnfencedHold) error {
			return work(ctx, hold.Token())
		})
	})
}
