// Package locktest takes locks in tests. What takes too long fails the test.
package locktest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// Lock locks.
func Lock[H any](t testing.TB, lock func(context.Context) (H, error)) H {
	t.Helper()
	h, err := lock(testwait.Within(t))
	require.NoError(t, err)
	return h
}

// Unlock unlocks.
func Unlock(t testing.TB, hold interface{ Unlock(context.Context) error }) {
	t.Helper()
	require.NoError(t, hold.Unlock(testwait.Within(t)))
}

// An Attempt is a call that locks while the test goes on. Its fields are set when it has returned.
type Attempt[H any] struct {
	Hold H
	Err  error
	At   time.Time // of the return
	done chan struct{}
}

// Aside begins an attempt.
func Aside[H any](ctx context.Context, lock func(context.Context) (H, error)) *Attempt[H] {
	a := &Attempt[H]{done: make(chan struct{})}
	go func() {
		defer close(a.done)
		a.Hold, a.Err = lock(ctx)
		a.At = time.Now()
	}()
	return a
}

// Done is closed when the call has returned.
func (a *Attempt[H]) Done() <-chan struct{} { return a.done }

// Wait waits for the call to return.
func (a *Attempt[H]) Wait(t testing.TB) *Attempt[H] {
	t.Helper()
	testwait.Await(t, a.done, "Lock to return")
	return a
}

// Granted waits for the call to return with the lock.
func (a *Attempt[H]) Granted(t testing.TB) H {
	t.Helper()
	require.NoError(t, a.Wait(t).Err)
	return a.Hold
}

// Waiting reports whether the call has not returned.
func (a *Attempt[H]) Waiting() bool {
	select {
	case <-a.done:
		return false
	default:
		return true
	}
}
