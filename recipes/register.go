package recipes

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxValue is the maximum size of a register's or queue item's value, in bytes of JSON. ZooKeeper and etcd accept
// about 1 MB, but registers are meant for much smaller values.
const maxValue = 256 << 10

// A space must be valid as one element of a path in the store.
const (
	maxSpace   = 64
	spaceChars = "abcdefghijklmnopqrstuvwxyz0123456789-"
)

// A Register is a small, versioned value shared by all processes. Every write changes the version, which
// enables optimistic concurrency control without a lock: read the value, compute a new one, and write it only
// if the version is unchanged. Most callers should use [Register.Update].
//
// The value is stored as JSON and persists after its writers exit. A [json.RawMessage] of up to 256 KiB is
// returned byte for byte. A Register is safe for concurrent use.
//
// # Limits
//
// So that other programs can parse it, a value must encode to at most 256 KiB of UTF-8 JSON, nested at most
// 200 levels deep. Writing any other value returns [ErrInvalid]. A value that an earlier version of this
// package stored beyond these limits can still be read and updated.
type Register[T any] struct {
	client *Client
	name   string
	queue  driver.Queue
}

// A Versioned is the value of a [Register] at a specific version.
type Versioned[T any] struct {
	// Value is the zero value of T if the register has no value.
	Value T
	// Version is 0 if the register has no value. It increases with every write, even across a deletion.
	Version uint64
	// By is the writer, and At is the time of the write by the writer's clock.
	By Owner
	At time.Time
}

// NewRegister returns the register with the given name, without contacting the backend. Names follow the
// rules of [Client.Mutex]. A register is unrelated to a lock of the same name. It returns [ErrInvalid] for an
// invalid name.
func NewRegister[T any](c *Client, name string) (*Register[T], error) {
	return newRegister[T](c, driver.SpaceRegister, name)
}

// NewRegisterIn is like [NewRegister], but places the register in a separate namespace, called a space. It is
// intended for recipes in other packages that need to store their own state. Registers with the same name in
// different spaces are unrelated.
//
// A space is 1 to 64 lowercase letters, digits or hyphens. NewRegisterIn returns [ErrInvalid] if the space or
// the name is invalid.
func NewRegisterIn[T any](c *Client, space, name string) (*Register[T], error) {
	if space == "" || len(space) > maxSpace || strings.Trim(space, spaceChars) != "" {
		return nil, &InvalidError{Field: "space", Problem: fmt.Sprintf("must be 1 to %d lowercase letters, digits or hyphens", maxSpace)}
	}
	return newRegister[T](c, space, name)
}

func newRegister[T any](c *Client, space, name string) (*Register[T], error) {
	if err := validateName(name); err != nil {
		return nil, err
	}
	return &Register[T]{client: c, name: name, queue: driver.Queue{Space: space, Name: name}}, nil
}

// Name returns the name of the register.
func (r *Register[T]) Name() string { return r.name }

// Get returns the current value. If the register has no value, Get returns version 0 and a nil error.
//
// It returns [ErrConflict] if the stored value cannot be decoded as a T. Other errors are [ErrUnavailable],
// [ErrDenied] and [ErrClosed].
func (r *Register[T]) Get(ctx context.Context) (Versioned[T], error) {
	_, value, err := r.read(ctx)
	return value, err
}

// CompareAndSwap writes value, as JSON of at most 256 KiB, if the register is still at the given version.
// Version 0 means that the register has no value. It returns the register's resulting state, together with
// [ErrConflict] if the version did not match.
//
// After [ErrUnavailable], the outcome may be unknown. Call Get to determine it, which works unless another
// process has written since.
func (r *Register[T]) CompareAndSwap(ctx context.Context, version uint64, value T) (Versioned[T], error) {
	old, present, err := r.read(ctx)
	if err != nil {
		return present, err
	}
	if present.Version != version {
		return present, fmt.Errorf("%s: %w: the current version is %d, not %d", r.describe(), ErrConflict, present.Version, version)
	}
	_, written, err := r.write(ctx, old, value)
	return written, err
}

// Update reads the value, calls f to compute a new one, and writes the result if the register has not changed
// in the meantime. On a conflict, it retries until ctx is done, so f must be safe to call more than once. If
// f returns an error, Update writes nothing and returns that error. After a conflict, a client's updates of the
// register take turns, so that they do not keep conflicting with each other.
//
// After [ErrUnavailable], the outcome may be unknown; see [Register.CompareAndSwap].
func (r *Register[T]) Update(ctx context.Context, f func(T) (T, error)) (Versioned[T], error) {
	turn := r.client.updates.Begin(ctx, r.queue)
	defer turn.End()
	scope := r.scope()
	tentative := scope.Confirm // the write confirms the first read
	scope.Confirm = false
	known, err := r.snapshotIn(ctx, scope)
	for backoff := (retry.Backoff{Initial: retry.DefaultInitial / 4, Max: retry.DefaultMax / 4}); ; {
		if err != nil {
			return known.Versioned, err
		}
		next, fnErr := f(known.Value)
		if fnErr != nil && tentative {
			version := known.Version
			tentative = false
			known, err = r.Snapshot(ctx)
			if err != nil || known.Version != version {
				continue
			}
		}
		if fnErr != nil {
			return known.Versioned, fnErr
		}
		written, swapErr := known.Swap(ctx, next)
		if swapErr == nil || !errors.Is(swapErr, ErrConflict) {
			return written.Versioned, swapErr
		}
		known, tentative = written, false
		if turn.AfterConflict(ctx) {
			known, err = r.snapshotIn(ctx, scope)
		} else if !known.Known() { // if the conflicting value is known, retry immediately
			backoff.Wait(ctx)
			known, err = r.snapshotIn(ctx, scope)
		}
		if ctx.Err() != nil {
			return known.Versioned, fmt.Errorf("%s: gave up after repeated concurrent writes: %w: %w", r.describe(), ErrConflict, ctx.Err())
		}
	}
}

// Delete removes the value if the register is still at the given version. Deleting an empty register with
// version 0 succeeds. Errors are those of [Register.CompareAndSwap].
func (r *Register[T]) Delete(ctx context.Context, version uint64) error {
	old, present, err := r.read(ctx)
	switch {
	case err != nil:
		return err
	case present.Version != version:
		return fmt.Errorf("%s: %w: the current version is %d, not %d", r.describe(), ErrConflict, present.Version, version)
	case version == 0:
		return nil
	}
	if _, err := r.client.store.Swap(ctx, old, nil); err != nil {
		return r.wrapError("remove", err)
	}
	return nil
}

// Watch yields the current value and then each change. A slow consumer skips intermediate values and receives
// the latest one. While the backend is unreachable, Watch yields nothing, and warns as described for [WithWarnings].
//
// If a value cannot be decoded as a T, Watch yields [ErrConflict] and continues. The sequence ends under the
// same conditions as [Client.Watch].
func (r *Register[T]) Watch(ctx context.Context) iter.Seq2[Versioned[T], error] {
	return func(yield func(Versioned[T], error) bool) {
		r.watch(ctx, r.client.newWatchStatus(ctx, r.describe()))(yield)
	}
}

// watch implements Watch. Its result can be used once.
func (r *Register[T]) watch(ctx context.Context, status *watchStatus) iter.Seq2[Versioned[T], error] {
	return func(yield func(Versioned[T], error) bool) {
		var last uint64
		var queue []Entry
		first := true
		for change, err := range r.client.watchQueues(ctx, r.scope(), status) {
			if err != nil {
				yield(Versioned[T]{}, err)
				return
			}
			if change.Kind == ObjectChanged {
				queue = change.Object.Entries
			}
			if change.Kind == WatchLost || change.Kind == ObjectChanged && first {
				continue // the value is incomplete before the first WatchSynced
			}
			value, err := r.latest(queue)
			if !first && value.Version == last && err == nil {
				continue
			}
			first, last = false, value.Version
			if !yield(value, err) {
				return
			}
		}
	}
}

// scope selects the register. Applications act on what they read, whereas the other recipes follow a read with a write.
func (r *Register[T]) scope() driver.Scope {
	scope := driver.Scope{Space: r.queue.Space, Name: r.queue.Name}
	switch scope.Space {
	case driver.SpaceRegister, driver.SpaceCounter, driver.SpaceLatch, driver.SpaceBarrier:
		scope.Confirm = true
	}
	return scope
}

// read returns the register's entry and its decoded value. For an empty register, the entry has only Queue set.
func (r *Register[T]) read(ctx context.Context) (driver.Entry, Versioned[T], error) {
	return r.readIn(ctx, r.scope())
}

func (r *Register[T]) readIn(ctx context.Context, scope driver.Scope) (driver.Entry, Versioned[T], error) {
	var none Versioned[T]
	old := driver.Entry{Queue: r.queue}
	stored, err := r.client.readValueIn(ctx, scope)
	if err != nil {
		return old, none, fmt.Errorf("%s: read: %w", r.describe(), err)
	}
	if stored.ID == "" {
		return old, none, nil
	}
	_, value, err := r.decode(stored)
	return stored, value, err
}

// latest decodes the newest entry of a register. On stores that implement a write by replacing one entry with
// another, a watch may briefly show both.
func (r *Register[T]) latest(queue []Entry) (Versioned[T], error) {
	if len(queue) == 0 {
		return Versioned[T]{}, nil
	}
	_, value, err := r.decode(queue[len(queue)-1].stored)
	return value, err
}

func (r *Register[T]) decode(entry driver.Entry) (envelope, Versioned[T], error) {
	value := Versioned[T]{Version: entry.Revision}
	env, err := decodeEnvelope(entry.Value, &value.Value)
	value.By, value.At = env.By, strictjson.RepairTime(env.At)
	if err != nil {
		return env, value, r.decodeError(err)
	}
	return env, value, nil
}

// decodeError returns the error for a stored value that is not a T. The message depends on whether the value
// belongs to the application or to a recipe.
func (r *Register[T]) decodeError(err error) error {
	const unreadable = "the stored data is malformed; remove the object to start over"
	switch kind := kindOfSpace(r.queue.Space); kind {
	case "", KindRegister, KindCounter:
		return fmt.Errorf("%s: %w: cannot decode the value as %T: %w", r.describe(), ErrConflict, *new(T), err)
	case KindJob, KindLimiter: // their packages add the object's name
		return fmt.Errorf("%w: %s: %w", ErrConflict, unreadable, err)
	default:
		return fmt.Errorf("%s %q: %w: %s: %w", kind, r.name, ErrConflict, unreadable, err)
	}
}

// write replaces old with value. It returns the resulting state of the register, as far as it is known.
func (r *Register[T]) write(ctx context.Context, old driver.Entry, value T) (driver.Entry, Versioned[T], error) {
	return r.writeExpiring(ctx, old, value, 0)
}

// writeExpiring is like write, with the ttl of Snapshot.SwapExpiring.
func (r *Register[T]) writeExpiring(ctx context.Context, old driver.Entry, value T, ttl time.Duration) (driver.Entry, Versioned[T], error) {
	var none Versioned[T]
	env, data, err := r.encode(value, old)
	if err != nil {
		return old, none, err
	}
	isOwn := func(e driver.Entry) bool {
		stored, _, _ := r.decode(e)
		return stored.ID == env.ID
	}
	entry, err := r.client.swapExpiring(ctx, old, data, ttl, isOwn, false)
	if err == nil {
		return entry, Versioned[T]{Value: value, Version: entry.Revision, By: env.By, At: env.At}, nil
	}
	current, known := r.decodeConflict(entry)
	if !known {
		entry = driver.Entry{}
	}
	return entry, current, r.wrapError("write", err)
}

// decodeConflict decodes the entry that a failed swap returned. known is false if the driver did not report the
// entry or it cannot be decoded.
func (r *Register[T]) decodeConflict(entry driver.Entry) (current Versioned[T], known bool) {
	if entry.Queue == (driver.Queue{}) || entry.ID == "" {
		return current, entry.Queue != (driver.Queue{})
	}
	_, current, err := r.decode(entry)
	return current, err == nil
}

// set writes value unconditionally, even if the current value cannot be decoded.
func (r *Register[T]) set(ctx context.Context, value T) error {
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		old, err := r.client.readValue(ctx, r.queue)
		if err != nil {
			return fmt.Errorf("%s: read: %w", r.describe(), err)
		}
		_, _, err = r.write(ctx, old, value)
		switch {
		case !errors.Is(err, ErrConflict):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%s: gave up after repeated concurrent writes: %w: %w", r.describe(), err, ctx.Err())
		}
	}
}

// encode returns the stored form of a value that replaces old. It skips the strict JSON check if old already fails
// it, because a caller that updates one part of a value is not responsible for the rest. It also skips the check
// for a rawEncoder, whose parts were checked individually.
func (r *Register[T]) encode(value T, old driver.Entry) (envelope, []byte, error) {
	encoded, err := encodeLimited("value", value, maxValue)
	if err != nil {
		return envelope{}, nil, err
	}
	if r.queue.Space == driver.SpaceRegister { // the strings in a recipe's own state are only for display
		if problem := strictjson.AlteredString(value, encoded); problem != "" {
			return envelope{}, nil, &InvalidError{Field: "value", Problem: problem}
		}
	}
	if _, prechecked := any(value).(rawEncoder); !prechecked {
		if problem := strictjson.Problem(encoded); problem != "" && !violatesStrictJSON(old) {
			return envelope{}, nil, &InvalidError{Field: "value", Problem: problem}
		}
	}
	env := envelope{ID: rand.Text(), By: r.client.opts.Owner, At: time.Now().UTC(), Value: encoded}
	return env, env.encode(), nil
}

// violatesStrictJSON reports whether a stored value would be rejected as a new value.
func violatesStrictJSON(stored driver.Entry) bool {
	value, _, err := readStored[json.RawMessage](stored)
	return err == nil && strictjson.Problem(value) != ""
}

func (r *Register[T]) wrapError(op string, err error) error {
	if errors.Is(err, driver.ErrConflict) && !errors.Is(err, errOutcomeUnknown) {
		return fmt.Errorf("%s: %s: %w: %w", r.describe(), op, ErrConflict, err)
	}
	return fmt.Errorf("%s: %s: %w", r.describe(), op, r.client.mapError(err))
}
