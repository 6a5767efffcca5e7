package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Concurrency limits the number of operations in progress at the same time across all processes, whereas a
// [Limiter] limits the rate at which they start. It uses one [recipes.Semaphore] per key.
//
// Each key's limit stays in the backend until it is removed, so use a bounded set of keys, such as tenants. A
// freeze of a prefix does not affect it. A key's semaphore is named "name/key". If another Concurrency or a semaphore uses
// that name, the key gets separate permits. Give no other kind of lock such a name.
//
// Create one with [NewConcurrency]. It sends no requests until it is used, does not need to be closed, and is
// safe for concurrent use.
type Concurrency struct {
	// OnChange, if not nil, is called when a key's stored limit differs from the limit passed to
	// NewConcurrency. It is called once per distinct limit, from the Acquire or TryAcquire call that observed
	// the difference. Set it before first use. By default, a higher limit causes a warning.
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
// Only an operator's limit for a key overrides limit; see [recipes.Semaphore.SetLimit] and "lockctl semaphore". If processes
// disagree, the lower limit applies while a caller that asked for it holds or awaits a permit.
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
	hold, err := l.acquire(ctx, key, func(s *recipes.Semaphore) (*recipes.Hold, error) {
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
	hold, err := l.acquire(ctx, key, func(s *recipes.Semaphore) (*recipes.Hold, error) { return s.Acquire(ctx, 1) })
	l.trace.report(ctx, key, 1, time.Since(start), Decision{OK: err == nil}, err)
	return hold, err
}

// acquire calls f with the key's semaphore.
func (l *Concurrency) acquire(ctx context.Context, key string, f func(*recipes.Semaphore) (*recipes.Hold, error)) (*recipes.Hold, error) {
	s, err := l.client.KeySemaphore(ctx, l.name, []string{registerName(l.name, key), hashedName(l.name, key)}, l.limit)
	if err != nil {
		return nil, err
	}
	hold, err := f(s)
	l.notifyChange(ctx, key, s.LastLimit())
	return hold, err
}

// notifyChange reports a stored limit that differs from l.limit, unless it has done so before.
func (l *Concurrency) notifyChange(ctx context.Context, key string, limit int) {
	if l.limit == 0 || limit == l.limit {
		return
	}
	_, seen := l.notified.LoadOrStore(limit, true)
	switch {
	case seen:
	case l.OnChange != nil:
		l.OnChange(key, limit)
	case limit > l.limit:
		l.client.Warn(ctx, &recipes.Warning{
			Level: slog.LevelWarn, Message: "stored concurrency limit overrides the program",
			Err: fmt.Errorf(`a key of concurrency limit %q has the stored limit %d instead of %d; to follow the program, remove it with "lockctl rm"`, l.name, limit, l.limit),
		})
	}
}
