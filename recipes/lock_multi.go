package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A Multi acquires several locks as a unit: the caller gets all of them or none. The locks can be of any kind
// and can belong to different backends. In general, they are acquired sequentially, so the cost is the sum of
// their costs. On etcd and ZooKeeper, one commit acquires up to 60 mutexes of one client if they are free.
//
// Create a Multi with [NewMulti]. It does not contact a backend until it is used, does not need to be closed,
// and is safe for concurrent use.
//
// # Guarantees
//
//   - Locks are acquired in name order. Processes cannot deadlock if they use the same names for the same
//     locks and acquire them only through a Multi.
//   - The combined hold is lost as soon as any of its locks is lost.
//   - If one lock is lost while Lock is waiting for another, Lock fails.
//   - MutexOptions.MinHold applies only once all locks are acquired.
//   - While Lock waits for a freeze to end, it holds none of the locks. It keeps its place among the
//     waiters of the frozen lock, unless the locks that it gave up stay busy for a second after its turn has come.
//
// # Non-guarantees
//
//   - Acquisition is not atomic. Locks that are already acquired stay held, and block other owners, while
//     Lock waits for the next one.
//   - There is no combined fencing token. Each protected resource must check the token of its own lock.
type Multi struct {
	names []string // sorted
	locks map[string]Locker[*Hold]

	batchable []*lockable // see batchableLocks
}

// NewMulti returns a [Multi] for the given locks. The map keys determine the acquisition order and need not
// match the locks' own names. For locks on different backends, include the backend in the key.
//
// NewMulti returns [ErrInvalid] if the map is empty, a lock is nil, or a key violates the naming rules of
// [Client.Mutex].
func NewMulti(locks map[string]Locker[*Hold]) (*Multi, error) {
	if len(locks) == 0 {
		return nil, &InvalidError{Field: "locks", Problem: "is empty"}
	}
	for name, lock := range locks {
		if problem := textProblem(name, driver.MaxName); name == "" || problem != "" {
			return nil, &InvalidError{Field: "locks", Problem: fmt.Sprintf("contains an empty or invalid name: %q", name)}
		}
		if isNil(lock) {
			return nil, &InvalidError{Field: "locks", Problem: fmt.Sprintf("contains a nil lock for %q", name)}
		}
	}
	names := slices.Sorted(maps.Keys(locks))
	return &Multi{names: names, locks: maps.Clone(locks), batchable: batchableLocks(names, locks)}, nil
}

// isNil reports whether lock is nil or contains a nil pointer.
func isNil[H Held](lock Locker[H]) bool {
	if lock == nil {
		return true
	}
	v := reflect.ValueOf(lock)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

var _ Locker[*MultiHold] = (*Multi)(nil)

// Lock blocks until it has acquired all locks. If acquiring one fails, Lock returns that error (see
// [Mutex.Lock]) and releases the others in the background. It returns [ErrDeadlock] if the Multi contains the
// same lock twice.
func (m *Multi) Lock(ctx context.Context) (*MultiHold, error) {
	return m.acquire(ctx, Locker[*Hold].Lock)
}

// TryLock acquires all locks if they are all free. Otherwise it returns the error for the first lock, in name
// order, that it could not acquire, and releases the others in the background.
func (m *Multi) TryLock(ctx context.Context) (*MultiHold, error) {
	return m.acquire(ctx, Locker[*Hold].TryLock)
}

// errGaveWay means that an attempt released its locks to wait for a freeze, and could not get them back.
var errGaveWay = errors.New("gave way to a freeze")

type lockMethod func(Locker[*Hold], context.Context) (*Hold, error)

func (m *Multi) acquire(ctx context.Context, lock lockMethod) (*MultiHold, error) {
	for {
		if multi, err := m.attempt(ctx, lock); !errors.Is(err, errGaveWay) {
			return multi, err
		}
	}
}

// attempt acquires the locks in order. The context for each lock carries the previous holds,
// so a lock that appears twice fails with ErrDeadlock.
func (m *Multi) attempt(ctx context.Context, lock lockMethod) (*MultiHold, error) {
	multi := &MultiHold{names: m.names}
	call := &multiCall{outer: enclosingHold(ctx), multi: multi, batch: multiBatch{locks: m.batchable}, held: map[lockID]*Hold{}}
	call.base, _ = ctx.Value(holdKey{}).(*Hold)
	call.last = call.base
	defer call.end()
	values := context.WithValue(ctx, multiCallKey{}, call)
	values = context.WithValue(values, poolCallKey{}, nil) // the first lock must not keep a pool's turn while the next one waits
	waitCtx, cancel := context.WithCancelCause(values)
	defer cancel(nil)
	for n, name := range m.names {
		hold, err := lock(m.locks[name], call.nextContext(waitCtx))
		if err == nil {
			multi.holds = append(multi.holds, hold)
			call.add(hold)
			defer cancelOnLoss(hold, cancel)()
		}
		if !call.gaveWay.Load() && (err != nil || n == len(m.names)-1) {
			err = cmp.Or(multi.lost(), err) // a loss is what cancels the wait
		}
		for i := 0; call.gaveWay.Load() && err == nil && i < len(multi.holds)-1; i++ {
			if hold, err = retake(call.nextContext(waitCtx), m.locks[m.names[i]]); err == nil {
				multi.holds[i] = hold
				call.add(hold)
				defer cancelOnLoss(hold, cancel)()
			}
		}
		if cause := context.Cause(waitCtx); call.gaveWay.Swap(false) && ctx.Err() == nil {
			err = cmp.Or(cause, err)
		}
		if err != nil {
			multi.abandon()
			return nil, fmt.Errorf("multi-lock: acquire %q: %w", name, err)
		}
	}
	multi.ctx, multi.cancel = context.WithCancelCause(context.WithoutCancel(call.last.Context()))
	for _, h := range multi.holds {
		context.AfterFunc(h.Context(), func() { multi.cancel(context.Cause(h.Context())) })
	}
	return multi, nil
}

// cancelOnLoss calls cancel if h ends other than by a release.
func cancelOnLoss(h *Hold, cancel context.CancelCauseFunc) (stop func() bool) {
	return context.AfterFunc(h.Context(), func() {
		if cause := context.Cause(h.Context()); !errors.Is(cause, errReleased) {
			cancel(cause)
		}
	})
}

// retakeTime is how long retake tries. The previous holder of the frozen lock may still be releasing the others.
const retakeTime = time.Second

// retake acquires a lock that the caller gave up during a freeze. The caller now holds a later lock, so it could
// deadlock if it waited in the queue.
func retake(ctx context.Context, lock Locker[*Hold]) (*Hold, error) {
	for start, backoff := time.Now(), (retry.Backoff{Max: retakeTime / 4}); ; backoff.Wait(ctx) {
		hold, err := lock.TryLock(ctx)
		switch {
		case !errors.Is(err, ErrHeld) && !errors.Is(err, ErrUnavailable):
			return hold, err
		case ctx.Err() != nil:
			return nil, oneline.Join(err, ctx.Err())
		case errors.Is(err, ErrFrozen) || time.Since(start) > retakeTime:
			return nil, errGaveWay
		}
	}
}

// A MultiHold represents the holds of all locks in a [Multi]. The zero value is not usable. A MultiHold is
// safe for concurrent use.
type MultiHold struct {
	names []string
	holds []*Hold // in the order of names

	ctx    context.Context
	cancel context.CancelCauseFunc
}

var _ Held = (*MultiHold)(nil)

// Context returns a context that is canceled when Unlock is called or any of the locks is lost. Its cause is
// that of the first hold to end. The remaining locks stay held until Unlock.
func (h *MultiHold) Context() context.Context { return h.ctx }

// Deadline returns the earliest deadline among the holds.
func (h *MultiHold) Deadline() time.Time {
	deadline := h.holds[0].Deadline()
	for _, hold := range h.holds[1:] {
		if d := hold.Deadline(); d.Before(deadline) {
			deadline = d
		}
	}
	return deadline
}

// Owner returns the holder's identity for the first lock.
func (h *MultiHold) Owner() Owner { return h.holds[0].Owner() }

// Tokens returns the fencing tokens, keyed by the names passed to [NewMulti]. Each protected resource should
// check the token of its own lock.
func (h *MultiHold) Tokens() map[string]uint64 {
	tokens := make(map[string]uint64, len(h.holds))
	for i, hold := range h.holds {
		tokens[h.names[i]] = hold.Token()
	}
	return tokens
}

// Holds returns the individual holds, keyed by the names passed to [NewMulti]. Use them with APIs that need a
// single hold, such as [Hold.Asked] and etcd.Guard. Unlocking any one of them cancels the MultiHold's
// context.
func (h *MultiHold) Holds() map[string]*Hold {
	holds := make(map[string]*Hold, len(h.holds))
	for i, hold := range h.holds {
		holds[h.names[i]] = hold
	}
	return holds
}

// Unlock releases all locks. It starts the releases in reverse order, without waiting for one to finish
// before starting the next. It returns the joined errors of [Hold.Unlock], so the result matches [ErrLost] if
// any lock was lost.
func (h *MultiHold) Unlock(ctx context.Context) error {
	h.cancel(errReleaseCause)
	releaseTogether(h.holds)
	enclosing := map[*Hold]bool{}
	for hold, _ := ctx.Value(holdKey{}).(*Hold); hold != nil; hold = hold.outer {
		enclosing[hold] = true
	}
	var errs []error
	for _, hold := range h.holds {
		errs = append(errs, hold.unlock(ctx, enclosing[hold]))
	}
	return oneline.Join(errs...)
}

// abandon releases the holds of an incomplete acquisition, in the background.
func (h *MultiHold) abandon() {
	for _, hold := range h.holds {
		hold.unused.Store(true)
	}
	releaseTogether(h.holds)
}

// lost returns the cause of the first hold that has ended, or nil.
func (h *MultiHold) lost() error {
	for _, hold := range h.holds {
		if hold.Context().Err() != nil {
			return context.Cause(hold.Context())
		}
	}
	return nil
}
