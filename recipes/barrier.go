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
// Set and Lift each cost one read and one commit, and Lift lists the barriers at most once per hour. Wait costs one watch.
type Barrier struct {
	state *registerRef[barrierState]
}

// barrierState is the value of a barrier that is set, or its marker.
type barrierState struct {
	Lifted   bool   `json:"lifted,omitempty"`
	LastLift uint64 `json:"last_lift,omitempty"` // the version that the latest lift replaced
}

func isSet(v Versioned[barrierState]) bool { return v.Version != 0 && !v.Value.Lifted }

// Barrier returns the barrier with the given name, without contacting the backend. Names follow the rules of
// [Client.Mutex], but barriers have their own namespace. It returns [ErrInvalid] for an invalid name.
func (c *Client) Barrier(name string) (*Barrier, error) {
	state, err := newRegisterRef[barrierState](c, driver.SpaceBarrier, name)
	return &Barrier{state}, err
}

// Name returns the name of the barrier.
func (b *Barrier) Name() string { return b.state.name }

// Set sets the barrier. It does nothing if the barrier is already set.
//
// Set returns [ErrUnavailable], [ErrDenied] or [ErrClosed]. After ErrUnavailable the outcome is unknown, and
// it is safe to retry.
func (b *Barrier) Set(ctx context.Context) error {
	for {
		s, err := asRegister(b.state).Snapshot(ctx)
		if err != nil || isSet(s.Versioned) {
			return err
		}
		_, err = s.Swap(ctx, barrierState{LastLift: s.Value.LastLift})
		if !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// Lift unblocks all waiters. Later callers of Wait pass immediately until the barrier is set again. Lift does
// nothing if the barrier is not set. It returns the same errors as [Barrier.Set].
func (b *Barrier) Lift(ctx context.Context) error {
	s, err := asRegister(b.state).Snapshot(ctx)
	if err != nil || !isSet(s.Versioned) {
		return err
	}
	_, err = s.Swap(ctx, barrierState{Lifted: true, LastLift: s.Version})
	if err != nil && !errors.Is(err, ErrConflict) { // after a conflict, another client has lifted or removed it
		return err
	}
	b.state.client.pruneMarkers(ctx, driver.SpaceBarrier, barrierState{Lifted: true}, &b.state.client.barriersPruned)
	return nil
}

// IsSet reports whether the barrier is set. It returns the errors of [Register.Get].
func (b *Barrier) IsSet(ctx context.Context) (bool, error) {
	v, err := asRegister(b.state).Get(ctx)
	return isSet(v), err
}

// Wait blocks while the barrier is set. Once Wait has seen the barrier set, it succeeds only after a lift, even if the
// barrier is set again immediately. While the backend is unreachable, Wait continues, and warns as described for [WithWarnings].
//
// It returns [ErrConflict] if the barrier disappears without a lift, as after [Client.Remove] or a loss of data, and the
// context's error if ctx is done first. That error also matches [ErrUnavailable] if the barrier's state is unknown. Other errors
// are [ErrDenied] and [ErrClosed].
func (b *Barrier) Wait(ctx context.Context) error {
	var seen uint64 // the version at which the barrier was last seen set
	status := b.state.client.newWatchStatus(ctx, asRegister(b.state).describe())
	for v, err := range asRegister(b.state).watch(ctx, status) {
		switch {
		case err != nil:
			return withPrefix(asRegister(b.state).describe(), err)
		case seen != 0 && v.Value.LastLift >= seen, seen == 0 && !isSet(v):
			return nil
		case !isSet(v):
			return fmt.Errorf("barrier %q: %w: it was removed or lost without being lifted; check whether it is safe to continue, or set it again",
				b.state.name, ErrConflict)
		}
		seen = v.Version
	}
	return status.gaveUp("still set")
}
