package backend

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/recipes"
)

// LockOptions describe the locks to acquire.
type LockOptions struct {
	Names     []string // sorted, unless Any is set
	Any       bool     // acquire one of the locks instead of all
	Try       bool     // fail instead of waiting
	Shared    bool
	Semaphore bool
	Permits   int           // number of permits to acquire
	Limit     int           // total number of permits; 0 uses the stored limit
	MinHold   time.Duration // 0 for none
	MaxHold   time.Duration // 0 for none
	Path      string        // "" derives the path from the name

	ReleaseWhenAsked bool // the caller honors release requests

	OverrideFreeze string // the reason to ignore a freeze, or ""
	FailOnDeadlock bool
	Build          uint64 // 0 for none
	Rollback       string // the reason to ignore newer builds, or ""
}

// Features returns the features that the options need.
func (o LockOptions) Features() Feature {
	return Semaphores.If(o.Semaphore) | SharedLocks.If(o.Shared) | CustomPaths.If(o.Path != "") |
		ReleaseRequests.If(o.ReleaseWhenAsked) | MultiLocks.If(len(o.Names) > 1 && !o.Any) | Builds.If(o.Build != 0) | Deadlocks.If(o.FailOnDeadlock)
}

// Locks are one or more locks that are held together.
type Locks struct {
	recipes.Held
	Holds []Hold // sorted by name
}

// A Hold is a *recipes.Hold or a *recipes.UnfencedHold.
type Hold interface {
	recipes.Held
	Name() string
	SessionID() string
}

// Lock acquires all of the named locks or none, or one of them with o.Any.
func (c *Conn) Lock(ctx context.Context, o LockOptions) (Locks, error) {
	if err := c.Backend.Require(o.Features()); err != nil {
		return Locks{}, err
	}
	if client, ok := c.Client.(*recipes.UnfencedClient); ok {
		return lockOne(ctx, o, func(name string) (recipes.Locker[*recipes.UnfencedHold], error) {
			return client.Mutex(name, &recipes.LeaseMutexOptions{MinHold: o.MinHold, MaxHold: o.MaxHold})
		})
	}
	if o.Any || len(o.Names) == 1 {
		return lockOne(ctx, o, func(name string) (recipes.Locker[*recipes.Hold], error) { return c.locker(name, o) })
	}
	lockers := map[string]recipes.Locker[*recipes.Hold]{}
	for _, name := range o.Names {
		locker, err := c.locker(name, o)
		if err != nil {
			return Locks{}, err
		}
		lockers[name] = locker
	}
	multi, err := recipes.NewMulti(lockers)
	if err != nil {
		return Locks{}, err
	}
	hold, err := lock(ctx, multi, o.Try)
	if err != nil {
		return Locks{}, err
	}
	all, holds := Locks{Held: hold}, hold.Holds()
	for _, name := range o.Names {
		all.Holds = append(all.Holds, holds[name])
	}
	return all, nil
}

// lockOne acquires the only lock, or a member of the pool.
func lockOne[H Hold](ctx context.Context, o LockOptions, newLocker func(name string) (recipes.Locker[H], error)) (_ Locks, err error) {
	members := make([]recipes.Locker[H], len(o.Names))
	for i, name := range o.Names {
		members[i], err = newLocker(name)
		if err != nil {
			return Locks{}, err
		}
	}
	locker := members[0]
	if len(members) > 1 {
		if locker, err = recipes.NewPool(members...); err != nil {
			return Locks{}, err
		}
	}
	return single(lock(ctx, locker, o.Try))
}

func single[H Hold](hold H, err error) (Locks, error) { return Locks{hold, []Hold{hold}}, err }

// Attach attaches to a detached hold; see [recipes.Client.AttachDetached].
func (c *Conn) Attach(ctx context.Context, key recipes.HoldKey, d time.Duration) (Locks, error) {
	switch client := c.Client.(type) {
	case *recipes.UnfencedClient:
		return single(client.AttachDetached(ctx, key, d))
	case *recipes.LeaseClient:
		return single(client.AttachDetached(ctx, key, d))
	}
	return single(c.Recipes.AttachDetached(ctx, key, d))
}

func lock[H recipes.Held](ctx context.Context, l recipes.Locker[H], try bool) (H, error) {
	if try {
		return l.TryLock(ctx)
	}
	return l.Lock(ctx)
}

// locker returns the kind of lock that the options select, on a store with fencing tokens.
func (c *Conn) locker(name string, o LockOptions) (recipes.Locker[*recipes.Hold], error) {
	if client, ok := c.Client.(*recipes.LeaseClient); ok {
		return client.Mutex(name, &recipes.LeaseMutexOptions{MinHold: o.MinHold, MaxHold: o.MaxHold})
	}
	options := &recipes.MutexOptions{
		Path: o.Path, MinHold: o.MinHold, MaxHold: o.MaxHold, OverrideFreeze: o.OverrideFreeze, FailOnDeadlock: o.FailOnDeadlock,
		Build: o.Build, Rollback: o.Rollback,
	}
	switch {
	case o.Semaphore:
		s, err := c.Recipes.Semaphore(name, o.Limit, options)
		if err != nil {
			return nil, err
		}
		return s.Locker(o.Permits), nil
	case o.Shared:
		m, err := c.Recipes.RWMutex(name, options)
		if err != nil {
			return nil, err
		}
		return m.RLocker(), nil
	}
	return c.Recipes.Mutex(name, options)
}

// Election returns the named election.
func (c *Conn) Election(name string, o *election.Options) (*election.Election, error) {
	if err := c.Backend.Require(Elections); err != nil {
		return nil, err
	}
	if client, ok := c.Client.(*recipes.LeaseClient); ok {
		return election.NewOnLeases(client, name, o)
	}
	return election.New(c.Recipes, name, o)
}
