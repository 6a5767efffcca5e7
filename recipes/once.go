package recipes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/text/oneline"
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
	// more than Keep, or when their total size exceeds 192 KiB. Several busy clients may retain up to twice as
	// many. All users of a name should set the same value. Defaults to 100.
	Keep int
}

// A Once deduplicates operations by key. The first caller with a key runs the operation and records its
// result. As long as that result is retained, other callers with the same key receive it without running the
// operation. A Once is safe for concurrent use.
//
// # Guarantees
//
//   - While a key is retained, every caller with that key receives the same recorded result.
//   - A caller that is waiting for the key's lock when the operation returns receives its result, even if
//     that result is evicted before the caller's turn.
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
// A caller that finds a recorded result costs one read, or two if the results have changed since the client
// last read them. A caller that runs the operation costs three commits: two to join and leave the key's wait
// queue, and one to write the results, which are stored as a single value.
//
// If a client records more than one result per second, or callers contend or wait, each result is first written to a
// journal, which costs two more small commits. The client merges the journal into the results in batches, so
// the cost per key does not depend on OnceOptions.Keep. It keeps each key's lock until then, normally for at
// most a second after Do has returned, and [Client.Close] merges the last batch.
//
// Versions of this package without the journal wait for that lock and then find the result. If the client
// crashes or loses its session before the merge, such a version can run the operation again.
type Once[T any] struct {
	ledger *onceLedger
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
	if err != nil {
		return nil, err
	}
	return &Once[T]{c.onces.ledger(results, keep)}, nil
}

// Name returns the name of the Once.
func (o *Once[T]) Name() string { return o.ledger.name }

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
	value, found, unlocked, err := o.ledger.peek(ctx, key)
	if err != nil {
		return none, err
	}
	if found {
		return o.decode(key, value)
	}
	var result T
	var recorded bool // result is the recorded result
	var recordErr error
	lock := func(ctx context.Context) (*Hold, error) { return o.lock(ctx, mutex) }
	err = do(ctx, lock, o.ledger.client.opts.CloseTimeout, func(ctx context.Context, hold *Hold) error {
		call := &onceCall{key: key, hold: hold, unlocked: unlocked}
		value, found, err := o.ledger.lookup(ctx, call)
		if found {
			result, err = o.decode(key, value)
			recorded = err == nil
		}
		if found || err != nil {
			return err
		}
		if result, err = f(ctx, hold); err != nil {
			result = none
			return err
		}
		result, recordErr = o.record(context.WithoutCancel(ctx), call, result)
		recorded = recordErr == nil
		return nil
	})
	if recorded {
		return result, nil
	}
	if errors.Is(err, ErrLost) && recordErr == nil {
		// The lock was lost, but another caller may have recorded a result in the meantime.
		if value, found, _, peekErr := o.ledger.peek(ctx, key); found && peekErr == nil {
			if kept, err := o.decode(key, value); err == nil {
				return kept, nil
			}
		}
	}
	return result, oneline.Join(err, recordErr)
}

// keyMutex returns the mutex that serializes the callers with the given key.
func (o *Once[T]) keyMutex(key string) (*Mutex, error) {
	l := o.ledger
	problem := textProblem(key, max(0, driver.MaxName-len(l.name)-len(driver.PartSeparator)))
	if key == "" {
		problem = "is empty"
	}
	if problem != "" {
		return nil, &InvalidError{Field: "key", Problem: problem}
	}
	m, err := l.client.Mutex(l.name, &MutexOptions{Kind: KindOnce})
	if err == nil {
		m.name, m.queue = l.name+"/"+key, l.part(driver.SpaceOnce, key)
	}
	return m, err
}

// lock acquires a key's mutex. If the session is full, it first frees the locks that are kept for pending results.
func (o *Once[T]) lock(ctx context.Context, mutex *Mutex) (*Hold, error) {
	for {
		hold, err := mutex.Lock(ctx)
		if !errors.Is(err, ErrSessionFull) {
			return hold, err
		}
		bounded, cancel := context.WithTimeout(ctx, o.ledger.client.opts.CloseTimeout)
		freed, _ := o.ledger.flush(bounded) // err is the better explanation of a failure
		timedOut := bounded.Err() != nil
		cancel()
		if freed == 0 || timedOut {
			return nil, err
		}
	}
}

// decode decodes the recorded result for key.
func (o *Once[T]) decode(key string, value json.RawMessage) (T, error) {
	var result, none T
	if err := decodeValue(value, &result); err != nil {
		return none, fmt.Errorf("once %q: %w: cannot decode the result for key %q as %T: %w", o.Name(), ErrConflict, key, result, err)
	}
	return result, nil
}

// record stores result unless the key already has one, and returns the result that ends up recorded.
func (o *Once[T]) record(ctx context.Context, call *onceCall, result T) (T, error) {
	value, err := encodeValue("result", result, maxOnceResult)
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(ctx, o.ledger.client.opts.CloseTimeout)
	defer cancel()
	kept, err := o.ledger.record(ctx, call, value)
	if err != nil || bytes.Equal(kept, value) {
		return result, err
	}
	return o.decode(call.key, kept)
}
