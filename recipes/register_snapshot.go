package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Snapshot is a version of a [Register] that can be replaced without reading the register again. It is
// intended for programs that write frequently and know the current value from their last write. Other
// programs should use [Register.Update] or [Register.CompareAndSwap].
type Snapshot[T any] struct {
	Versioned[T]
	// Stored is when this version was written, by the backend's clock. It is zero if the register has no
	// value, or if the store does not report the time (etcd does not).
	Stored time.Time

	register *Register[T]
	entry    driver.Entry
}

// Snapshot is like [Register.Get], but returns a [Snapshot] that can be swapped or deleted.
func (r *Register[T]) Snapshot(ctx context.Context) (Snapshot[T], error) {
	return r.snapshotIn(ctx, r.scope())
}

func (r *Register[T]) snapshotIn(ctx context.Context, scope driver.Scope) (Snapshot[T], error) {
	entry, value, err := r.readIn(ctx, scope)
	return Snapshot[T]{value, entry.Created, r, entry}, err
}

// Empty returns a snapshot that assumes that the register has no value. It sends no request. Swapping it creates the
// value without reading first, and returns [ErrConflict] if the assumption was wrong.
func (r *Register[T]) Empty() Snapshot[T] {
	return Snapshot[T]{register: r, entry: driver.Entry{Queue: r.queue}}
}

// Known reports whether the snapshot describes the register's state. The snapshot returned by a failed Swap
// may not.
func (s Snapshot[T]) Known() bool { return s.entry.Queue != (driver.Queue{}) }

// Swap writes value if the snapshot is still current, and returns the new snapshot. The receiver must have
// been obtained from a register.
//
// If the snapshot is stale, Swap returns [ErrConflict]; on some stores this still costs a commit. The
// returned snapshot then holds the conflicting value if [Snapshot.Known] reports true. After
// [ErrUnavailable], the outcome may be unknown; see [Register.CompareAndSwap].
func (s Snapshot[T]) Swap(ctx context.Context, value T) (Snapshot[T], error) {
	return s.swap(ctx, value, 0)
}

func (s Snapshot[T]) swap(ctx context.Context, value T, ttl time.Duration) (Snapshot[T], error) {
	r := s.register
	if r.client.ctx.Err() != nil {
		return s, ErrClosed
	}
	s.entry.Queue = r.queue
	entry, written, err := r.writeExpiring(ctx, s.entry, value, ttl)
	if err != nil && !errors.Is(err, ErrConflict) {
		return Snapshot[T]{Versioned: written, register: r}, err
	}
	return Snapshot[T]{written, entry.Created, r, entry}, err
}

// Delete removes the value if the snapshot is still current. Errors are those of [Snapshot.Swap].
func (s Snapshot[T]) Delete(ctx context.Context) error {
	r := s.register
	switch {
	case r.client.ctx.Err() != nil:
		return ErrClosed
	case s.Version == 0:
		return nil
	}
	if _, err := r.client.store.Swap(ctx, s.entry, nil); err != nil {
		return r.wrapError("remove", err)
	}
	return nil
}

// Replace writes value if known is still current. known must come from a register with the same client and
// name.
//
// Deprecated: Use [Snapshot.Swap].
func (r *Register[T]) Replace(ctx context.Context, known Snapshot[T], value T) (Snapshot[T], error) {
	known.register = r
	return known.Swap(ctx, value)
}

// Remove deletes the value if known is still current.
//
// Deprecated: Use [Snapshot.Delete].
func (r *Register[T]) Remove(ctx context.Context, known Snapshot[T]) error {
	known.register = r
	return known.Delete(ctx)
}
