// Package gocronlock has several schedulers of gocron (github.com/go-co-op/gocron/v2) run each job on
// one of them: by a lock for each run, or on an elected leader.
//
// gocron doesn't stop a job whose lock or lead is lost. A job for which that matters takes its context
// and its fencing token from Locker.Hold or Elector.Lead. Nothing remembers which ticks have run, or
// were missed: package job does.
package gocronlock

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockctl/lockctl/recipes"
)

// releaseTimeout bounds the wait for a release, which goes on in the background. gocron sets no limit.
const releaseTimeout = 5 * time.Second

// Options adjust a Locker. A nil *Options means all defaults.
type Options struct {
	// Prefix stands before a job's name in that of its lock. Defaults to "gocron/".
	Prefix string
	// MinHold keeps the lock of a short run, so that a machine whose clock is behind doesn't run the
	// tick again. Make it longer than clocks differ, and shorter than the time between two ticks.
	// Defaults to 500 ms.
	MinHold time.Duration
}

// A Locker is for gocron.WithDistributedLocker and gocron.WithDistributedJobLocker. It needs no
// closing. All methods may be called at the same time.
type Locker struct {
	prefix  string
	minHold time.Duration
	mutex   mutexFunc
	holds   sync.Map // of the jobs that run, by name
}

type mutexFunc func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error)

// NewLocker makes a Locker on etcd or ZooKeeper. It returns ErrInvalid for options that are out of range.
func NewLocker(client *recipes.Client, opts *Options) (*Locker, error) {
	return newLocker(opts, func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error) {
		return client.Mutex(name, &recipes.MutexOptions{MinHold: minHold})
	})
}

// NewLockerOnLeases is NewLocker for a store of leases, such as Kubernetes or a database.
func NewLockerOnLeases(client *recipes.LeaseClient, opts *Options) (*Locker, error) {
	return newLocker(opts, func(name string, minHold time.Duration) (recipes.Locker[*recipes.Hold], error) {
		return client.Mutex(name, &recipes.LeaseMutexOptions{MinHold: minHold})
	})
}

func newLocker(opts *Options, mutex mutexFunc) (*Locker, error) {
	opts = cmp.Or(opts, &Options{})
	l := &Locker{prefix: cmp.Or(opts.Prefix, "gocron/"), minHold: cmp.Or(opts.MinHold, 500*time.Millisecond), mutex: mutex}
	if _, err := mutex(l.prefix, l.minHold); err != nil { // later, gocron would skip every run without a word
		return nil, err
	}
	return l, nil
}

// Lock implements gocron.Locker. It is the TryLock of the client's mutex, whose errors
// reach gocron.AfterLockError: all but ErrHeld mean that perhaps nobody runs the tick.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	mutex, err := l.mutex(l.prefix+job, l.minHold)
	if err != nil {
		return nil, err
	}
	hold, err := mutex.TryLock(ctx)
	if err != nil {
		return nil, err
	}
	l.holds.Store(job, hold)
	return lock{l, job, hold}, nil
}

// Hold is that under which the job of this name runs here, or nil. A job asks for it when it begins.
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
	l.locker.holds.CompareAndDelete(l.job, l.hold) // after a loss, the next run may have begun
	ctx, cancel := context.WithTimeout(ctx, l.locker.minHold+releaseTimeout)
	defer cancel()
	return l.hold.Unlock(ctx)
}
