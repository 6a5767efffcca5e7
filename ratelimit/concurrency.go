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
// Create one with [NewConcurrency]. It sends no requests until it is used, does not need to be closed, and is
// safe for concurrent use.
type Concurrency struct {
	// OnChange, if not nil, is called when a key's stored limit differs from the limit passed to
	// NewConcurrency. It is called once per distinct limit, from the Acquire or TryAcquire call that observed
	// the difference. Set it before first use.
	OnChange func(key string, limit int)

	client *recipes.Client
	name   string
	limit  int
	told   *sync.Map // the limits that OnChange was told
	trace  *tracer   // nil for none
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
	return &Concurrency{client: c, name: name, limit: limit, told: &sync.Map{}, trace: newTracer(c, name)}, nil
}

// TryAcquire acquires one of a key's permits without waiting. Use the returned hold to release the permit;
// the hold's context is canceled if the permit is lost. If no permit is free, the hold and the error are nil
// and the decision is a rejection. Other errors are those of [recipes.Semaphore.TryAcquire].
func (l *Concurrency) TryAcquire(ctx context.Context, key string) (*recipes.Hold, Decision, error) {
	begun := time.Now()
	var d Decision
	hold, err := l.take(key, func(s *recipes.Semaphore) (*recipes.Hold, error) {
		hold, err := s.TryAcquire(ctx, 1)
		d = Decision{OK: err == nil, Limit: int64(s.LastLimit())}
		return hold, err
	})
	if errors.Is(err, recipes.ErrHeld) {
		hold, err = nil, nil
	}
	l.trace.tell(ctx, key, 1, time.Since(begun), d, err)
	return hold, d, err
}

// Acquire blocks until it acquires one of a key's permits. All processes share one wait queue. It returns the
// errors of [recipes.Semaphore.Acquire].
func (l *Concurrency) Acquire(ctx context.Context, key string) (*recipes.Hold, error) {
	begun := time.Now()
	hold, err := l.take(key, func(s *recipes.Semaphore) (*recipes.Hold, error) { return s.Acquire(ctx, 1) })
	l.trace.tell(ctx, key, 1, time.Since(begun), Decision{OK: err == nil}, err)
	return hold, err
}

// take goes by the limit that is stored. Only if there is none it asks for its own, unless
// another process has stored one by then.
func (l *Concurrency) take(key string, take func(*recipes.Semaphore) (*recipes.Hold, error)) (hold *recipes.Hold, err error) {
	for _, limit := range []int{0, l.limit, 0} {
		var s *recipes.Semaphore
		if s, err = l.client.Semaphore(registerName(l.name, key), limit, nil); err != nil {
			break
		}
		if hold, err = take(s); !errors.Is(err, recipes.ErrConflict) {
			l.tell(key, s.LastLimit())
			break
		}
	}
	return hold, err
}

// tell calls OnChange if the limit in force is another than the caller's, and not told yet.
func (l *Concurrency) tell(key string, limit int) {
	if l.OnChange == nil || l.limit == 0 || limit == 0 || limit == l.limit {
		return
	}
	if _, told := l.told.LoadOrStore(limit, true); !told {
		l.OnChange(key, limit)
	}
}
