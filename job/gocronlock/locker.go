// Package gocronlock coordinates multiple gocron schedulers (github.com/go-co-op/gocron/v2) so that each job
// runs on only one of them. A [Locker] acquires a lock for each run, and an [Elector] runs all jobs on an
// elected leader.
//
// gocron does not stop a job when its lock or leadership is lost. A job that must stop should get its context
// and fencing token from [Locker.Hold] or [Elector.Lead]. This package neither retries failed ticks nor
// runs missed ones; use package job for that.
//
// gocron calls the jobs itself, and recovers from a panic only if the job has a gocron.AfterJobRunsWithPanic
// listener. Add one, or a job that panics crashes each scheduler in turn. To log failed runs, add
// gocron.AfterJobRunsWithError.
package gocronlock

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockctl/lockctl/recipes"
)

// releaseTimeout bounds the wait for a release, because gocron sets no deadline. The release then continues in the
// background.
const releaseTimeout = 5 * time.Second

// Options configure a [Locker]. A nil *Options selects all defaults.
type Options struct {
	// Prefix is prepended to a job's name to form the name of its lock. Defaults to "gocron/".
	Prefix string
	// MinHold is the minimum time for which a lock is held, and between two ticks. It must be shorter than the
	// interval between ticks. With a lease client, it must also be longer than the clock skew between machines, or one
	// whose clock is behind repeats a short run. Defaults to 500 ms.
	MinHold time.Duration
}

// A Locker implements gocron.Locker, for use with gocron.WithDistributedLocker and
// gocron.WithDistributedJobLocker. It does not need to be closed, and is safe for concurrent use.
type Locker struct {
	prefix  string
	minHold time.Duration
	mutex   mutexFunc
	client  *recipes.Client // records the ticks; nil on a lease store
	now     func() time.Time
	holds   sync.Map // job name → *recipes.Hold, for running jobs
}

type mutexFunc func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error)

// NewLocker returns a Locker for a store that has every recipe. It records each job's last tick in a register with the
// lock's name, at the cost of a read and a commit per run, so that clock skew repeats no tick. It returns [recipes.ErrInvalid] if an option is invalid.
func NewLocker(client *recipes.Client, opts *Options) (*Locker, error) {
	return newLocker(client, opts, func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error) {
		return client.Mutex(name, &recipes.MutexOptions{MinHold: minHold})
	})
}

// NewLockerOnLeases is like [NewLocker] for a lease client, such as one for Kubernetes. It cannot record ticks.
func NewLockerOnLeases(client *recipes.LeaseClient, opts *Options) (*Locker, error) {
	return newLocker(nil, opts, func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error) {
		return client.Mutex(name, &recipes.LeaseMutexOptions{MinHold: minHold})
	})
}

func newLocker(client *recipes.Client, opts *Options, mutex mutexFunc) (*Locker, error) {
	opts = cmp.Or(opts, &Options{})
	l := &Locker{prefix: cmp.Or(opts.Prefix, "gocron/"), minHold: cmp.Or(opts.MinHold, 500*time.Millisecond), mutex: mutex, client: client, now: time.Now}
	if _, err := mutex(l.prefix, l.minHold); err != nil { // validate now, or gocron would silently skip every run
		return nil, err
	}
	return l, nil
}

// Lock implements gocron.Locker by calling TryLock on the job's mutex. gocron passes errors to its
// AfterLockError listener. Any error other than [recipes.ErrHeld] means that the tick might not run anywhere.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	due := l.now()
	mutex, err := l.mutex(l.prefix+job, l.minHold)
	if err != nil {
		return nil, err
	}
	hold, err := mutex.TryLock(ctx)
	if err != nil {
		return nil, err
	}
	held := lock{l, job, hold}
	if err := l.recordTick(ctx, job, due); err != nil {
		_ = held.Unlock(ctx) // the release continues in the background
		return nil, err
	}
	l.holds.Store(job, hold)
	return held, nil
}

// Hold returns the hold under which the named job is running in this process, or nil if it is not running
// here. A job should call Hold when it starts.
func (l *Locker) Hold(job string) *recipes.Hold {
	stored, _ := l.holds.Load(job)
	hold, _ := stored.(*recipes.Hold)
	return hold
}

// A lock implements gocron.Lock.
type lock struct {
	locker *Locker
	job    string
	hold   *recipes.Hold
}

func (l lock) Unlock(ctx context.Context) error {
	l.locker.holds.CompareAndDelete(l.job, l.hold) // if the lock was lost, the next run may have replaced the entry
	ctx, cancel := context.WithTimeout(ctx, l.locker.minHold+releaseTimeout)
	defer cancel()
	return l.hold.Unlock(ctx)
}
