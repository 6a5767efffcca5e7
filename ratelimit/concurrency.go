package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Concurrency limits the number of operations in progress at the same time across all processes, whereas a
// [Limiter] limits the rate at which they start. It uses one [recipes.Semaphore] per key.
//
// Each key's limit stays in the backend until it is removed, so use a bounded set of keys, such as tenants. A
// freeze of a prefix does not affect it. A key's semaphore is named "name/key", so give no other lock such a name.
//
// Create one with [NewConcurrency]. It sends no requests until it is used, does not need to be closed, and is
// safe for concurrent use.
type Concurrency struct {
	// OnChange, if not nil, is called when a key's stored limit differs from the limit passed to
	// NewConcurrency. It is called once per distinct limit, from the Acquire or TryAcquire call that observed
	// the difference. Set it before first use.
	OnChange func(key string, limit int)

	client   *recipes.Client
	name     string
	limit    int
	notified *sync.Map // the set of limits already passed to OnChange
	trace    *tracer   // nil if tracing is off
}

// NewConcurrency returns a Concurrency that allows up to limit concurrent operations per key. The name
// follows the same rules as for [New]. It returns [recipes.ErrInvalid] if the name or limit is invalid.
//
// The first process to use a key stores its limit. From then on the stored limit applies, and OnChange
// reports any difference. To change a stored limit, use [recipes.Semaphore.SetLimit] or "lockctl semaphore".
// If limit is 0, a limit must already be stored.
func NewConcurrency(c *recipes.Client, name string, limit int) (*Concurrency, error) {
	err := checkName(name)
	if err == nil {
		_, err = c.Semaphore(name, limit, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("concurrency limit: %w", err)
	}
	return &Concurrency{client: c, name: name, limit: limit, notified: &sync.Map{}, trace: newTracer(c, name)}, nil
}

// TryAcquire acquires one of a key's permits without waiting. Use the returned hold to release the permit;
// the hold's context is canceled if the permit is lost. If no permit is free, the hold and the error are nil
// and the decision is a rejection. Other errors are those of [recipes.Semaphore.TryAcquire].
func (l *Concurrency) TryAcquire(ctx context.Context, key string) (*recipes.Hold, Decision, error) {
	start := time.Now()
	var d Decision
	hold, err := l.acquire(key, func(s *recipes.Semaphore) (*recipes.Hold, error) {
		hold, err := s.TryAcquire(ctx, 1)
		d = Decision{OK: err == nil, Limit: int64(s.LastLimit())}
		return hold, err
	})
	if errors.Is(err, recipes.ErrHeld) {
		hold, err = nil, nil
	}
	l.trace.report(ctx, key, 1, time.Since(start), d, err)
	return hold, d, err
}

// Acquire blocks until it acquires one of a key's permits. All processes share one wait queue. It returns the
// errors of [recipes.Semaphore.Acquire].
func (l *Concurrency) Acquire(ctx context.Context, key string) (*recipes.Hold, error) {
	start := time.Now()
	hold, err := l.acquire(key, func(s *recipes.Semaphore) (*recipes.Hold, error) { return s.Acquire(ctx, 1) })
	l.trace.report(ctx, key, 1, time.Since(start), Decision{OK: err == nil}, err)
	return hold, err
}

// acquire calls f with the key's semaphore. It tries the stored limit (0) first. If none is stored, it tries to store
// its own, and falls back to the stored limit if another process wins that race.
func (l *Concurrency) acquire(key string, f func(*recipes.Semaphore) (*recipes.Hold, error)) (hold *recipes.Hold, err error) {
	for _, limit := range []int{0, l.limit, 0} {
		var s *recipes.Semaphore
		if s, err = l.client.Semaphore(registerName(l.name, key), limit, &recipes.MutexOptions{ExactFreezeOnly: true}); err != nil {
			break
		}
		if hold, err = f(s); !errors.Is(err, recipes.ErrConflict) {
			l.notifyChange(key, s.LastLimit())
			break
		}
	}
	return hold, err
}

// notifyChange calls OnChange if the stored limit differs from l.limit and has not been reported yet.
func (l *Concurrency) notifyChange(key string, limit int) {
	if l.OnChange == nil || l.limit == 0 || limit == 0 || limit == l.limit {
		return
	}
	if _, seen := l.notified.LoadOrStore(limit, true); !seen {
		l.OnChange(key, limit)
	}
}
