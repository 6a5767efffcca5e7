package recipes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Latch is a countdown latch: it opens after it has been counted down a given number of times, and then
// stays open. It is not tied to a session, so it persists after its users exit. If a process crashes before
// counting down, the latch stays closed. To make processes wait for each other, see [DoubleBarrier]. A Latch
// is safe for concurrent use.
//
// CountDown costs one read and one commit, plus one more of each for every concurrent CountDown that it
// conflicts with. Wait costs one watch.
type Latch struct {
	state *registerRef[latchState]
	count int
}

type latchState struct {
	ID    string `json:"id"` // distinguishes successive latches with the same name
	Total int    `json:"total"`
	Left  int    `json:"left"`
}

// UnmarshalJSON rejects values that a latch would not have stored.
func (s *latchState) UnmarshalJSON(data []byte) error {
	type plain latchState
	if err := json.Unmarshal(data, (*plain)(s)); err != nil {
		return err
	}
	if s.Total < 1 || s.Total > math.MaxInt32 || s.Left < 0 || s.Left > s.Total {
		return fmt.Errorf("invalid latch state with %d of %d remaining", s.Left, s.Total)
	}
	return nil
}

// errNothingToDo aborts a Register.Update that finds the desired state already in place.
var errNothingToDo = errors.New("nothing to do")

// Latch returns the latch with the given name and initial count, without contacting the backend. Names follow
// the rules of [Client.Mutex], but latches have their own namespace. It returns [ErrInvalid] if the name is
// invalid or count is less than 1.
func (c *Client) Latch(name string, count int) (*Latch, error) {
	if count < 1 || count > math.MaxInt32 {
		return nil, &InvalidError{Field: "count", Problem: fmt.Sprintf("must be between 1 and %d, not %d", math.MaxInt32, count)}
	}
	state, err := newRegisterRef[latchState](c, driver.SpaceLatch, name)
	return &Latch{state, count}, err
}

// Name returns the name of the latch.
func (l *Latch) Name() string { return l.state.name }

// CountDown decrements the latch and returns the remaining count. It does nothing if the latch is already
// open.
//
// It returns [ErrConflict] if the stored latch has a different initial count. Other errors are those of
// [Register.Update]. After [ErrUnavailable], the latch may or may not have been decremented.
func (l *Latch) CountDown(ctx context.Context) (left int, err error) {
	v, err := asRegister(l.state).Update(ctx, func(s latchState) (latchState, error) {
		if s.ID == "" {
			s = l.initialState()
		}
		switch {
		case s.Total != l.count:
			return s, l.conflict(s)
		case s.Left == 0:
			return s, errNothingToDo
		}
		s.Left--
		return s, nil
	})
	if errors.Is(err, errNothingToDo) {
		return 0, nil
	}
	return v.Value.Left, err
}

func (l *Latch) initialState() latchState {
	return latchState{ID: rand.Text(), Total: l.count, Left: l.count}
}

func (l *Latch) conflict(s latchState) error {
	return fmt.Errorf("latch %q: %w: %w", l.state.name, ErrConflict,
		&errdetail.MismatchError{Name: l.state.name, Setting: errdetail.LatchCount, Stored: s.Total, Requested: l.count})
}

// Left returns the remaining count. It returns [ErrConflict] if the stored latch has a different initial
// count, and otherwise the errors of [Register.Get].
func (l *Latch) Left(ctx context.Context) (int, error) {
	v, err := asRegister(l.state).Get(ctx)
	switch {
	case err != nil:
		return 0, err
	case v.Version == 0:
		return l.count, nil
	case v.Value.Total != l.count:
		return 0, l.conflict(v.Value)
	}
	return v.Value.Left, nil
}

// Wait blocks until the latch is open. It keeps waiting while the backend is unreachable.
//
// Once Wait has seen the latch partly counted down, it returns even if the latch is quickly opened, removed
// and reused. However, Wait misses a latch whose first countdown, opening and removal all happen before the
// watch reports any of them, and then waits for the next latch of that name. This window is normally brief,
// but it lasts as long as the backend is unreachable. To be safe, remove a latch only when it has no waiters,
// or use a new name each time.
//
// Wait returns the context's error if ctx is done first, and [ErrConflict] if the stored latch has a
// different initial count. Other errors are [ErrDenied] and [ErrClosed].
func (l *Latch) Wait(ctx context.Context) error {
	id := ""
	for v, err := range asRegister(l.state).Watch(ctx) {
		s := v.Value
		switch {
		case err != nil:
			return withPrefix(asRegister(l.state).describe(), err)
		case id != "" && s.ID != id:
			return nil // the latch was removed, which implies that it had opened
		case v.Version == 0:
			continue // not counted down yet
		case s.Total != l.count:
			return l.conflict(s)
		case s.Left == 0:
			return nil
		}
		id = s.ID
	}
	return fmt.Errorf("latch %q: still closed: %w", l.state.name, ctx.Err())
}

// Remove deletes an open latch so that its name can be reused. A waiter can miss a latch that is removed too
// soon; see [Latch.Wait].
//
// Remove returns nil if the latch does not exist and [ErrConflict] if it is still closed. Other errors are
// those of [Register.Delete].
func (l *Latch) Remove(ctx context.Context) error {
	v, err := asRegister(l.state).Get(ctx)
	if err != nil || v.Version == 0 {
		return err
	}
	if v.Value.Left > 0 {
		return fmt.Errorf("latch %q: %w: only an open latch can be removed", l.state.name, ErrConflict)
	}
	return asRegister(l.state).Delete(ctx, v.Version)
}
