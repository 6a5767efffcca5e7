package worker

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// members returns the lock and its partner in random order, so that callers prefer different members of the pool.
func (c *combined) members(l *loop) []string {
	if l.oneIn(2) {
		return []string{c.Partner, c.Name}
	}
	return []string{c.Name, c.Partner}
}

// someLocks returns either the lock alone or the members of its pool.
func (c *combined) someLocks(l *loop) []string {
	if l.oneIn(3) {
		return c.members(l)
	}
	return []string{c.Name}
}

// nextBuild returns a number that grows with time, but is often equal to or lower than those of recent calls.
func (l *loop) nextBuild() uint64 { return 1 + uint64(l.log.Now()/time.Second) + l.rand.Uint64N(4) }

// pooled returns an action for a pool of long-lived mutexes, whose entries goroutines can hand off and retain.
func (c *combined) pooled(mutexes map[string]*recipes.Mutex) action {
	return func(ctx context.Context, l *loop) {
		c.holdAny(ctx, l, history.Event{IDs: c.members(l)}, func(name string) (*recipes.Mutex, error) { return mutexes[name], nil })
	}
}

// numbered returns an action for a hold with a build number. rollback may be empty.
func (c *combined) numbered(rollback string) action {
	return func(ctx context.Context, l *loop) {
		opts := &recipes.MutexOptions{Build: l.nextBuild(), Rollback: rollback}
		c.holdAny(ctx, l, history.Event{IDs: c.someLocks(l), Build: opts.Build}, func(name string) (*recipes.Mutex, error) { return c.client.Mutex(name, opts) })
	}
}

// holdAny holds one of the locks e.IDs.
func (c *combined) holdAny(ctx context.Context, l *loop, e history.Event, open func(name string) (*recipes.Mutex, error)) {
	e.Kind, e.Name = history.Mutex, c.Name
	c.holdPlain(ctx, l, e, func(ctx context.Context) (_ *recipes.Hold, err error) {
		members := make([]recipes.Locker[*recipes.Hold], len(e.IDs))
		for i, name := range e.IDs {
			members[i], err = open(name)
			if err != nil {
				return nil, err
			}
		}
		lock := members[0]
		if len(members) > 1 {
			if lock, err = recipes.NewPool(members...); err != nil {
				return nil, err
			}
		}
		if l.oneIn(4) {
			return lock.TryLock(ctx)
		}
		return lock.Lock(ctx)
	})
}
