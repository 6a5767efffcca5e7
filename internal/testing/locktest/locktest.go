// Package locktest acquires and releases locks in tests. A call that exceeds the testwait timeout fails the test.
package locktest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// Lock calls lock and returns the hold. It fails the test on an error.
func Lock[H any](t testing.TB, lock func(context.Context) (H, error)) H {
	t.Helper()
	h, err := lock(testwait.Context(t))
	require.NoError(t, err)
	return h
}

// Unlock releases the hold. It fails the test on an error.
func Unlock(t testing.TB, hold interface{ Unlock(context.Context) error }) {
	t.Helper()
	require.NoError(t, hold.Unlock(testwait.Context(t)))
}

// RequireLost requires err to be a LostError with the given reason, and returns it.
func RequireLost(t testing.TB, err error, reason recipes.Reason) *recipes.LostError {
	t.Helper()
	var lost *recipes.LostError
	require.ErrorAs(t, err, &lost)
	require.Equal(t, reason, lost.Reason)
	return lost
}

// RequireHeldBy requires err to be a HeldError whose holder has the given label, and returns it.
func RequireHeldBy(t testing.TB, err error, label string) *recipes.HeldError {
	t.Helper()
	var held *recipes.HeldError
	require.ErrorAs(t, err, &held)
	require.Equal(t, label, held.Holder.Label)
	return held
}

// An Attempt is a lock call that runs in the background. Its fields are valid after the call has returned.
type Attempt[H any] struct {
	Hold H
	Err  error
	At   time.Time // when the call returned
	done chan struct{}
}

// Async calls lock in a new goroutine.
func Async[H any](ctx context.Context, lock func(context.Context) (H, error)) *Attempt[H] {
	a := &Attempt[H]{done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.Hold, a.Err = lock(ctx)
		a.At = time.Now()
	}()
	return a
}

// Done returns a channel that is closed when the call has returned.
func (a *Attempt[H]) Done() <-chan struct{} { return a.done }

// Wait waits for the call to return.
func (a *Attempt[H]) Wait(t testing.TB) *Attempt[H] {
	t.Helper()
	testwait.Await(t, a.done, "Lock to return")
	return a
}

// Granted waits for the call to return, requires it to succeed, and returns the hold.
func (a *Attempt[H]) Granted(t testing.TB) H {
	t.Helper()
	require.NoError(t, a.Wait(t).Err)
	return a.Hold
}

// Waiting reports whether the call is still running.
func (a *Attempt[H]) Waiting() bool {
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}
