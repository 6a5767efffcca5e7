package recipes

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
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

	mu          sync.Mutex
	unconfirmed []string // the IDs of failed calls of CountDown, which may have been counted
}

// maxCountdownIDs is the number of recent countdowns that a latch can recognize. Every countdown rewrites their IDs.
const maxCountdownIDs = 1000

// latchState is the value of a latch, or its marker.
type latchState struct {
	ID       string       `json:"id"` // distinguishes successive latches with the same name
	Total    int          `json:"total"`
	Left     int          `json:"left"`
	Counted  []string     `json:"counted,omitempty"` // hashes of the latest countdowns' IDs, while the latch is closed
	Removed  bool         `json:"removed,omitempty"`
	Previous removedLatch `json:"previous,omitzero"`
}

// A removedLatch describes the last latch with a name that was opened and removed.
type removedLatch struct {
	Version uint64 `json:"version"` // at which it was open
	Total   int    `json:"total"`
}

func latchExists(v Versioned[latchState]) bool { return v.Version != 0 && !v.Value.Removed }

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
	return &Latch{state: state, count: count}, err
}

// Name returns the name of the latch.
func (l *Latch) Name() string { return l.state.name }

// CountDown decrements the latch and returns the remaining count. It does nothing if the latch is already
// open.
//
// It returns [ErrConflict] if the stored latch has a different initial count. Other errors are those of
// [Register.Update]. After [ErrUnavailable], call CountDown on the same Latch again: the two calls count only once. If another
// process may repeat the countdown, use [Latch.CountDownAs].
func (l *Latch) CountDown(ctx context.Context) (left int, err error) {
	id := l.takeID()
	left, err = l.CountDownAs(ctx, id)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unconfirmed = append(l.unconfirmed, id)
	}
	return left, err
}

// takeID returns the ID of a failed countdown, or else a new one. Any later call can take over such an ID, because the failed
// call then simply has not counted.
func (l *Latch) takeID() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unconfirmed) == 0 {
		return rand.Text()
	}
	id := l.unconfirmed[0]
	l.unconfirmed = l.unconfirmed[1:]
	return id
}

// CountDownAs is like [Latch.CountDown], but counts nothing if one of the latch's last 1,000 countdowns had the same id, which
// should identify the event, such as a shard's name. It returns [ErrInvalid] if id is empty.
func (l *Latch) CountDownAs(ctx context.Context, id string) (left int, err error) {
	if id == "" {
		return 0, &InvalidError{Field: "id", Problem: "must not be empty"}
	}
	sum := sha256.Sum256([]byte(id))
	hash := base64.RawURLEncoding.EncodeToString(sum[:9])
	var previous *removedLatch // as of the first read
	countDown := func(s latchState) (next latchState, err error) {
		if previous != nil && s.Previous.Version > previous.Version { // this call's latch has opened, and the next one is unrelated
			left = 0
			return s, errNothingToDo
		}
		previous = new(s.Previous)
		next, err = l.decrement(s, hash)
		left = next.Left
		return next, err
	}
	for backoff := (retry.Backoff{}); ; {
		v, err := asRegister(l.state).Update(ctx, countDown)
		if err == nil || errors.Is(err, errNothingToDo) {
			return left, nil
		}
		// If the reply was lost and the latch has changed since, its IDs show the outcome.
		if !errors.Is(err, errOutcomeUnknown) || v.Version == 0 || retry.Sleep(ctx, backoff.Next()) != nil {
			return 0, err
		}
	}
}

// decrement returns the state after the countdown whose ID has the given hash.
func (l *Latch) decrement(s latchState, hash string) (latchState, error) {
	if s.ID == "" || s.Removed {
		s = latchState{ID: rand.Text(), Total: l.count, Left: l.count, Previous: s.Previous}
	}
	switch {
	case s.Total != l.count:
		return s, l.conflict(s.Total)
	case s.Left == 0, slices.Contains(s.Counted, hash):
		return s, errNothingToDo
	}
	s.Left--
	s.Counted = append(slices.Clip(s.Counted[max(0, len(s.Counted)+1-maxCountdownIDs):]), hash)
	if s.Left == 0 {
		s.Counted = nil
	}
	return s, nil
}

func (l *Latch) conflict(stored int) error {
	return fmt.Errorf("latch %q: %w: %w", l.state.name, ErrConflict,
		&errdetail.MismatchError{Name: l.state.name, Setting: errdetail.LatchCount, Stored: stored, Requested: l.count})
}

// Left returns the remaining count. It returns [ErrConflict] if the stored latch has a different initial
// count, and otherwise the errors of [Register.Get].
func (l *Latch) Left(ctx context.Context) (int, error) {
	v, err := asRegister(l.state).Get(ctx)
	switch {
	case err != nil:
		return 0, err
	case !latchExists(v):
		return l.count, nil
	case v.Value.Total != l.count:
		return 0, l.conflict(v.Value.Total)
	}
	return v.Value.Left, nil
}

// Wait blocks until the latch has reached zero, even if it is then removed and reused immediately. While the backend is
// unreachable, it continues, and warns as described for [WithWarnings].
//
// Wait returns [ErrConflict] if the stored latch has a different initial count, or if a latch that Wait has seen closed
// disappears without opening, as after [Client.Remove] or a loss of data. It returns the context's error if ctx is done first.
// That error also matches [ErrUnavailable] if the latch's state is unknown. Other errors are [ErrDenied] and [ErrClosed].
func (l *Latch) Wait(ctx context.Context) error {
	var seen *Versioned[latchState] // the previous state
	status := l.state.client.newWatchStatus(ctx, asRegister(l.state).describe())
	for v, err := range asRegister(l.state).watch(ctx, status) {
		s := v.Value
		openedSince := seen != nil && s.Previous.Version > seen.Version
		switch {
		case err != nil:
			return withPrefix(asRegister(l.state).describe(), err)
		case openedSince && s.Previous.Total == l.count:
			return nil
		case openedSince:
			return l.conflict(s.Previous.Total)
		case seen != nil && latchExists(*seen) && (s.ID != seen.Value.ID || s.Removed):
			return fmt.Errorf("latch %q: %w: it was removed or lost before it opened; repeat the countdowns, and wait again", l.state.name, ErrConflict)
		case latchExists(v) && s.Total != l.count:
			return l.conflict(s.Total)
		case latchExists(v) && s.Left == 0:
			return nil
		}
		seen = &v
	}
	return status.gaveUp("still closed")
}

// Remove removes an open latch so that its name can be reused. Its waiters still succeed. About once per hour, one client's
// Remove also lists all latches.
//
// Remove returns nil if the latch does not exist and [ErrConflict] if it is still closed. Other errors are
// those of [Register.CompareAndSwap].
func (l *Latch) Remove(ctx context.Context) error {
	v, err := asRegister(l.state).Snapshot(ctx)
	if err != nil || !latchExists(v.Versioned) {
		return err
	}
	marker := v.Value
	if marker.Left > 0 {
		return fmt.Errorf("latch %q: %w: only an open latch can be removed", l.state.name, ErrConflict)
	}
	marker.Removed, marker.Previous = true, removedLatch{v.Version, marker.Total}
	if _, err := v.Swap(ctx, marker); err != nil {
		return err
	}
	l.state.client.pruneMarkers(ctx, driver.SpaceLatch, marker, &l.state.client.latchesPruned)
	return nil
}
