package recipes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// The maximum sizes of one result and of all retained results, in bytes of JSON.
	maxOnceResult = 64 << 10
	maxOnceTotal  = 192 << 10

	defaultKeep = 100
	maxKeep     = 1000
)

// OnceOptions configures a [Once]. A nil *OnceOptions selects the defaults.
type OnceOptions struct {
	// Keep is the number of results to retain, at most 1000. The oldest results are evicted when there are
	// more than Keep, or when their total size exceeds 192 KiB. All users of a name should set the same
	// value. Defaults to 100.
	Keep int
}

// A Once deduplicates operations by key. The first caller with a key runs the operation and records its
// result. As long as that result is retained, other callers with the same key receive it without running the
// operation. A Once is safe for concurrent use.
//
// # Guarantees
//
//   - While a key is retained, every caller with that key receives the same recorded result.
//   - A failed operation is not recorded, so the next caller runs it again.
//
// # Non-guarantees
//
//   - An operation can run more than once if a caller crashes or loses its session after starting the
//     operation and before recording the result. Exactly-once effects require the cooperation of the resource
//     that the operation changes, so pass it the hold's fencing token.
//   - A key is evicted after OnceOptions.Keep newer keys have been recorded.
//
// If the results are written to a database anyway, a unique constraint on the key is simpler and gives
// stronger guarantees.
//
// # Costs
//
// A caller that finds a recorded result costs one read. A caller that runs the operation costs three commits:
// two to join and leave the key's wait queue, and one to write the results, which are stored as a single
// value.
type Once[T any] struct {
	client  *Client
	name    string
	keep    int
	results *Register[onceResults]
}

// onceResult is the recorded result for one key.
type onceResult struct {
	Key   string          `json:"key"`
	Value json.RawMessage `json:"value"`
}

// encode returns the stored form of r, preserving the exact bytes of its value.
func (r onceResult) encode() []byte {
	key, err := marshal(map[string]string{"key": r.Key})
	if err != nil { // strings always encode
		panic(err)
	}
	return appendRawField(key, "value", r.Value)
}

// onceResults lists the retained results, oldest first.
type onceResults []onceResult

func (all onceResults) encodeRaw() json.RawMessage {
	encoded := make([][]byte, len(all))
	for i, r := range all {
		encoded[i] = r.encode()
	}
	return fmt.Appendf(nil, "[%s]", bytes.Join(encoded, []byte(",")))
}

// NewOnce returns the [Once] with the given name, without contacting the backend. Names follow the rules of
// [NewRegister]. A nil opts selects the defaults. It returns [ErrInvalid] if the name or an option is
// invalid.
func NewOnce[T any](c *Client, name string, opts *OnceOptions) (*Once[T], error) {
	keep := defaultKeep
	if opts != nil && opts.Keep != 0 {
		keep = opts.Keep
	}
	if keep < 0 || keep > maxKeep {
		return nil, &InvalidError{Field: "OnceOptions.Keep", Problem: fmt.Sprintf("must be between 1 and %d, not %d", maxKeep, keep)}
	}
	results, err := newRegister[onceResults](c, driver.SpaceResult, name)
	return &Once[T]{client: c, name: name, keep: keep, results: results}, err
}

// Name returns the name of the Once.
func (o *Once[T]) Name() string { return o.name }

// Do returns the result recorded for key. If there is none, it calls f and records the result as JSON of at
// most 64 KiB. The name and key together can be at most 511 bytes long.
//
// Callers with the same key are serialized by a lock, in FIFO order. The context passed to f is canceled when
// ctx is done or that lock is lost, and f should then stop.
//
// The outcome depends on what was recorded:
//
//   - Once a result is recorded, Do returns it with a nil error, even if the lock was lost or could not be
//     released. If the lock was lost while f was running, this may be another caller's result.
//   - If f fails, Do records nothing and returns f's error.
//   - If f succeeds but recording fails, Do returns f's result together with the error, and the next caller
//     may run the operation again. The error is [ErrInvalid] if the result cannot be stored, or else
//     [ErrUnavailable], [ErrDenied] or [ErrClosed].
//
// Do returns [ErrConflict] if the recorded result cannot be decoded as a T. Other errors are those of
// [Mutex.Lock].
func (o *Once[T]) Do(ctx context.Context, key string, f func(ctx context.Context, hold *Hold) (T, error)) (T, error) {
	var none T
	mutex, err := o.keyMutex(key)
	if err != nil {
		return none, err
	}
	if result, ok, err := o.recorded(ctx, key); ok || err != nil {
		return result, err
	}
	var result T
	var recorded bool // result is the recorded result
	var recordErr error
	err = mutex.Do(ctx, func(ctx context.Context, hold *Hold) error {
		var err error
		if result, recorded, err = o.recorded(ctx, key); recorded || err != nil {
			return err
		}
		if result, err = f(ctx, hold); err != nil {
			result = none
			return err
		}
		result, recordErr = o.record(context.WithoutCancel(ctx), key, result)
		recorded = recordErr == nil
		return nil
	})
	if recorded {
		return result, nil
	}
	if errors.Is(err, ErrLost) && recordErr == nil {
		// The lock was lost, but another caller may have recorded a result in the meantime.
		if kept, ok, getErr := o.recorded(ctx, key); ok && getErr == nil {
			return kept, nil
		}
	}
	return result, oneline.Join(err, recordErr)
}

// keyMutex returns the mutex that serializes the callers with the given key.
func (o *Once[T]) keyMutex(key string) (*Mutex, error) {
	problem := textProblem(key, max(0, driver.MaxName-len(o.name)-len(driver.PartSeparator)))
	if key == "" {
		problem = "is empty"
	}
	if problem != "" {
		return nil, &InvalidError{Field: "key", Problem: problem}
	}
	m, err := o.client.Mutex(o.name, &MutexOptions{Kind: KindOnce})
	if err == nil {
		m.name = o.name + "/" + key
		m.queue = driver.Queue{Space: driver.SpaceOnce, Name: o.name + driver.PartSeparator + key}
	}
	return m, err
}

// recorded returns the recorded result for key, if there is one.
func (o *Once[T]) recorded(ctx context.Context, key string) (result T, ok bool, err error) {
	all, err := o.results.Get(ctx)
	if err != nil {
		return result, false, err
	}
	return o.find(all.Value, key)
}

func (o *Once[T]) find(all onceResults, key string) (result T, ok bool, err error) {
	for _, r := range all {
		if r.Key != key {
			continue
		}
		if err := decodeValue(r.Value, &result); err != nil {
			return result, false, fmt.Errorf("once %q: %w: cannot decode the result for key %q as %T: %w", o.name, ErrConflict, key, result, err)
		}
		return result, true, nil
	}
	return result, false, nil
}

// record stores result unless key already has one, and returns the result that ends up recorded.
func (o *Once[T]) record(ctx context.Context, key string, result T) (T, error) {
	value, err := encodeValue("result", result, maxOnceResult)
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(ctx, o.client.opts.CloseTimeout)
	defer cancel()
	add := func(all onceResults) (onceResults, error) {
		if slices.ContainsFunc(all, func(r onceResult) bool { return r.Key == key }) {
			return all, errNothingToDo
		}
		return o.trim(append(all, onceResult{key, value})), nil
	}
	all, err := o.results.Update(ctx, add)
	for backoff := (retry.Backoff{}); errors.Is(err, errOutcomeUnknown) && ctx.Err() == nil; {
		backoff.Wait(ctx)
		all, err = o.results.Update(ctx, add) // finds the result if the earlier write succeeded
	}
	if errors.Is(err, errNothingToDo) {
		kept, _, err := o.find(all.Value, key)
		return kept, err
	}
	return result, err
}

// trim evicts the oldest results until the rest fit the count and size limits.
func (o *Once[T]) trim(all onceResults) onceResults {
	all = all[max(0, len(all)-o.keep):]
	size := 0
	for i := len(all) - 1; i >= 0; i-- {
		if size += len(all[i].encode()) + 1; size > maxOnceTotal {
			return all[i+1:]
		}
	}
	return all
}
