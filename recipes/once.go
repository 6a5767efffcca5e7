package recipes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/oneline"
)

// maxOnceResult is the maximum size of a result, in bytes of JSON.
const maxOnceResult = 64 << 10

// ErrKeyReused means that [Once.DoWithFingerprint] found the result of a different request under the same key. The error
// also matches [ErrConflict].
var ErrKeyReused = errors.New("the key was already used for a different request")

// A Once deduplicates operations by idempotency key. The first caller with a key runs the operation and records its
// result. For 24 hours, or OnceOptions.Retention, other callers with the same key receive that result without running the
// operation. A Once is safe for concurrent use.
//
// # Guarantees
//
//   - While a key is retained, every caller with that key receives the same recorded result.
//   - No result is evicted to make room. At OnceOptions.MaxKeys, new keys are refused instead.
//   - A failed operation is not recorded, so the next caller runs it again. To make an outcome such as a declined
//     payment final, return it as a result instead of an error.
//
// # Non-guarantees
//
// An operation can run more than once if a caller crashes or loses its session after starting the operation and
// before recording the result. Exactly-once effects require the cooperation of the resource that the operation
// changes, so pass it the key or the hold's fencing token.
//
// If the results are written to a database anyway, a unique constraint on the key is simpler and gives
// stronger guarantees.
//
// # Costs
//
// A recorded key costs one read. A new key costs one read and two commits on etcd and with zk.Dial, and otherwise two reads and
// at least three commits. It can cost more while other callers wait for it. The number of keys makes no difference.
// Clients also delete expired results in the background. If no client is running, expired
// results are ignored, but take up space until one starts or until [Client.Remove].
type Once[T any] struct {
	store *onceStore
}

// A onceCall is the state of one call of Do.
type onceCall struct {
	key         string
	fingerprint []byte // a digest, or nil
	hold        *Hold  // the key's lock, once it is acquired
	found       onceFindings
	// vacant is the key's record as read under the lock, if it is missing or expired.
	vacant Snapshot[onceRecord]
}

// NewOnce returns the [Once] with the given name, without contacting the backend. Names follow the rules of
// [NewRegister]. NewOnce returns [ErrInvalid] if the name or an option is invalid.
func NewOnce[T any](c *Client, name string, opts *OnceOptions) (*Once[T], error) {
	config, err := opts.resolve(c, name)
	if err != nil {
		return nil, err
	}
	return &Once[T]{oncesOf(c).store(c, config)}, nil
}

// Name returns the name of the Once.
func (o *Once[T]) Name() string { return o.store.name }

// Do returns the result recorded for key. If there is none, it calls f and records the result as JSON of at
// most 64 KiB. The name and key together can be at most 511 bytes long. Later callers decode the JSON, so they get
// only the fields that encoding/json stores.
//
// Callers with the same key are serialized by a lock, in FIFO order. The context passed to f is canceled when
// ctx is done or that lock is lost, and f should then stop.
//
// The outcome depends on what was recorded:
//
//   - Once a result is recorded, Do returns it with a nil error, even if the lock was lost or could not be
//     released. If the lock was lost while f was running, this may be another caller's result.
//   - If f fails, Do records nothing and returns f's error.
//   - If the backend refuses f's result, or does not confirm it in time, Do returns the result together with [ErrUnavailable],
//     [ErrDenied] or [ErrClosed]. The client keeps the lock and retries until it is closed. Do waits for up to one TTL, or for
//     the client's CloseTimeout if ctx is done.
//   - If f's result is too large, cannot be encoded, or has a string that is not valid UTF-8, Do returns it together
//     with [ErrInvalid]. Later callers with the key receive that error without running f.
//
// Do returns [ErrFull] without calling f if there is no room for a new key, and [ErrConflict] if the recorded result
// cannot be decoded as a T. Other errors are those of [Mutex.Lock].
func (o *Once[T]) Do(ctx context.Context, key string, f func(ctx context.Context, hold *Hold) (T, error)) (T, error) {
	return o.do(ctx, &onceCall{key: key}, f)
}

// DoWithFingerprint is like [Once.Do], but returns [ErrKeyReused] if the key's result was recorded with a different
// fingerprint. The fingerprint identifies the request, and can be its whole body, because only a SHA-256 digest is stored.
// A result that Do recorded matches any fingerprint.
func (o *Once[T]) DoWithFingerprint(
	ctx context.Context, key string, fingerprint []byte, f func(ctx context.Context, hold *Hold) (T, error),
) (T, error) {
	digest := sha256.Sum256(fingerprint)
	return o.do(ctx, &onceCall{key: key, fingerprint: digest[:]}, f)
}

func (o *Once[T]) do(ctx context.Context, call *onceCall, f func(context.Context, *Hold) (T, error)) (T, error) {
	var none T
	mutex, err := o.store.keyMutex(call.key)
	if err != nil {
		return none, err
	}
	found, err := o.store.peek(ctx, call)
	if err != nil {
		return none, err
	}
	if found != nil {
		return o.decode(call, found)
	}
	if err := o.store.importer.await(ctx, o.store.onceRecords); err != nil {
		return none, err
	}
	var result T
	var recorded bool // result is the recorded result
	var recordErr error
	lock := func(ctx context.Context) (*Hold, error) { return o.lock(ctx, mutex, call) }
	err = do(ctx, lock, o.store.client.opts.CloseTimeout, func(ctx context.Context, hold *Hold) (err error) {
		call.hold = hold
		if found, err = o.store.admit(ctx, call); found != nil || err != nil {
			return err
		}
		if !hold.live() { // the next holder may have run the operation since the lookup
			return context.Cause(hold.Context())
		}
		if result, err = f(ctx, hold); err != nil {
			result = none
			return err
		}
		result, recordErr = o.record(ctx, call, result)
		recorded = recordErr == nil
		return nil
	})
	if recorded {
		return result, nil
	}
	if found == nil && errors.Is(err, ErrLost) && recordErr == nil {
		// Another caller may have recorded a result in the meantime. If not, err is the better explanation.
		found, _ = o.store.peek(ctx, call)
	}
	if found != nil {
		return o.decode(call, found)
	}
	return result, oneline.Join(err, recordErr)
}

// lock acquires a key's mutex.
func (o *Once[T]) lock(ctx context.Context, mutex *Mutex, call *onceCall) (*Hold, error) {
	contender := onceContender{&mutex.mutexMode, o.store.checks(call.key), &call.found}
	return mutex.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return mutex.lock(ctx, contender) })
}

// decode returns the outcome of a call whose key has the record r.
func (o *Once[T]) decode(call *onceCall, r *onceRecord) (T, error) {
	var result, none T
	if call.fingerprint != nil && r.Fingerprint != nil && !bytes.Equal(call.fingerprint, r.Fingerprint) {
		return none, fmt.Errorf("once %q: key %q %w: %w; use a new key", o.Name(), call.key, ErrConflict, ErrKeyReused)
	}
	if r.Problem != "" {
		return none, fmt.Errorf("once %q: the operation for key %q has already run, but its result could not be stored: %w",
			o.Name(), call.key, &InvalidError{Field: "result", Problem: r.Problem})
	}
	if err := decodeValue(r.Value, &result); err != nil {
		return none, fmt.Errorf("once %q: %w: cannot decode the result for key %q as %T: %w", o.Name(), ErrConflict, call.key, result, err)
	}
	return result, nil
}

// record stores result unless the key already has one, and returns the result that ends up recorded.
func (o *Once[T]) record(ctx context.Context, call *onceCall, result T) (T, error) {
	value, encodeErr := encodeValue("result", result, maxOnceResult)
	own := onceRecord{Key: call.key, Fingerprint: call.fingerprint, Value: value}
	if invalid, ok := errors.AsType[*InvalidError](encodeErr); ok {
		own.Problem = sanitize(invalid.Problem)
	}
	// A stall that the session survives must not fail an operation that has finished, unless the caller has stopped waiting.
	least := o.store.client.opts.CloseTimeout
	writeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(least, call.hold.entry.session.ttl()))
	defer cancel()
	defer time.AfterFunc(least, func() { context.AfterFunc(ctx, cancel) }).Stop()
	kept, err := o.store.record(writeCtx, call, own)
	if err != nil || bytes.Equal(kept.Value, value) && bytes.Equal(kept.Fingerprint, own.Fingerprint) {
		return result, oneline.Join(encodeErr, err)
	}
	return o.decode(call, kept)
}
