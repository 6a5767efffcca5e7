package recipes

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Barrier blocks all waiters for as long as it is set. It is not tied to a session, so it stays set after
// the process that set it exits. To block others only while a process is alive, use a [Mutex]. A Barrier is
// safe for concurrent use.
//
// Set and Lift each cost one read and one commit. Wait costs one watch.
type Barrier struct {
	state *registerRef[struct{}] // has a value while the barrier is set
}

// Barrier returns the barrier with the given name, without contacting the backend. Names follow the rules of
// [Client.Mutex], but barriers have their own namespace. It returns [ErrInvalid] for an invalid name.
func (c *Client) Barrier(name string) (*Barrier, error) {
	state, err := newRegisterRef[struct{}](c, driver.SpaceBarrier, name)
	return &Barrier{state}, err
}

// Name returns the name of the barrier.
func (b *Barrier) Name() string { return b.state.name }

// Set sets the barrier. It does nothing if the barrier is already set.
//
// Set returns [ErrUnavailable], [ErrDenied] or [ErrClosed]. After ErrUnavailable the outcome is unknown, and
// it is safe to retry.
func (b *Barrier) Set(ctx context.Context) error {
	_, err := asRegister(b.state).CompareAndSwap(ctx, 0, struct{}{})
	if errors.Is(err, ErrConflict) { // already set
		return nil
	}
	return err
}

// Lift unblocks all waiters. Later callers of Wait pass immediately until the barrier is set again. Lift does
// nothing if the barrier is not set. It returns the same errors as [Barrier.Set].
func (b *Barrier) Lift(ctx context.Context) error {
	v, err := asRegister(b.state).Get(ctx)
	if err != nil || v.Version == 0 {
		return err
	}
	err = asRegister(b.state).Delete(ctx, v.Version)
	if errors.Is(err, ErrConflict) { // lifted by another client
		return nil
	}
	return err
}

// IsSet reports whether the barrier is set. It returns the errors of [Register.Get].
func (b *Barrier) IsSet(ctx context.Context) (bool, error) {
	v, err := asRegister(b.state).Get(ctx)
	return v.Version != 0, err
}

// Wait blocks while the barrier is set. Once Wait has seen the barrier set, any lift unblocks it, even if the
// barrier is set again immediately. Wait keeps waiting while the backend is unreachable.
//
// It returns the context's error if ctx is done first. Other errors are [ErrDenied] and [ErrClosed].
func (b *Barrier) Wait(ctx context.Context) error {
	var first uint64
	for v, err := range asRegister(b.state).Watch(ctx) {
		switch {
		case err != nil:
			return withPrefix(asRegister(b.state).describe(), err)
		case v.Version == 0, first != 0 && v.Version != first:
			return nil
		}
		first = v.Version
	}
	return fmt.Errorf("barrier %q: still set: %w", b.state.name, ctx.Err())
}
