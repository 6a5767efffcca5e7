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

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxValue is the greatest size of the value of a register or a work item, as JSON. ZooKeeper and
// etcd take about a megabyte; a register is meant for much less.
const maxValue = 256 << 10

// A space is one element of a path of the service.
const (
	maxSpace     = 64
	spaceLetters = "abcdefghijklmnopqrstuvwxyz0123456789-"
)

// A Register is a small value that all processes see, with a version that changes
// whenever it is written: the recipe of optimistic concurrency. Read, compute,
// and write if nobody else wrote in between; no lock is needed.
//
// The value is stored as JSON, and stays when its writers are gone. That of a
// json.RawMessage comes back with the bytes that were written, but for space around
// them, unless they are more than 256 KiB. All methods may be called at the same time.
// Most callers want Update.
//
// # Limits
//
// A value has at most 256 KiB as JSON, in UTF-8, and up to 200 levels of arrays and objects: others
// read it too, and many programs read no more. Writing another is refused with ErrInvalid. What an
// earlier version has stored beyond that is read as it is, and can be changed.
type Register[T any] struct {
	client *Client
	name   string
	queue  driver.Queue
}

// A Versioned is the value of a register at one version.
type Versioned[T any] struct {
	// Value is the zero value of T when the register has none.
	Value T
	// Version is 0 when the register has no value. It grows with every write, also
	// over a removal.
	Version uint64
	// By is who wrote it, and At when, by the writer's clock.
	By Owner
	At time.Time
}

// envelope is a register's value as it is stored. The ID is new for each write,
// so that a writer whose reply was lost recognises its own.
type envelope struct {
	ID    string          `json:"id"`
	By    Owner           `json:"by"`
	At    time.Time       `json:"at"`
	Value json.RawMessage `json:"value,omitempty"` // see encode
}

// encode is the envelope as it is stored, with the bytes of the value.
func (e envelope) encode() []byte {
	value := e.Value
	e.Value = nil
	data, err := marshal(e)
	if err != nil { // strings and a time always encode
		panic(err)
	}
	return withLast(data, "value", value)
}

// NewRegister makes a register called name, by the rules of Client.Mutex. It
// sends nothing. Registers and locks of the same name have nothing to do with
// each other. It returns ErrInvalid for a bad name.
func NewRegister[T any](c *Client, name string) (*Register[T], error) {
	return newRegister[T](c, driver.SpaceRegister, name)
}

// NewRegisterIn is for authors of recipes outside of this package. It is NewRegister for those that
// keep what they remember in a space of their own: 1 to 64 lower-case letters,
// digits and hyphens. Registers of one name in different spaces have nothing to do
// with each other. It returns ErrInvalid for a bad space or name.
func NewRegisterIn[T any](c *Client, space, name string) (*Register[T], error) {
	if space == "" || len(space) > maxSpace || strings.Trim(space, spaceLetters) != "" {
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

// Name is the name of the register.
func (r *Register[T]) Name() string { return r.name }

// Get returns the present value. A register without one has version 0 and no
// error. Errors are ErrUnavailable, ErrDenied, ErrClosed, and ErrConflict if what
// is stored is not a T.
func (r *Register[T]) Get(ctx context.Context) (Versioned[T], error) {
	_, value, err := r.read(ctx)
	return value, err
}

// CompareAndSwap writes a value, as JSON of at most 256 KiB, if the register is still at
// the version; version 0 means that it has none yet. It returns what is there now, with
// ErrConflict if that is another version. With ErrUnavailable the outcome may be unknown;
// Get tells what it was, unless others have written since.
func (r *Register[T]) CompareAndSwap(ctx context.Context, version uint64, value T) (Versioned[T], error) {
	old, present, err := r.read(ctx)
	if err != nil {
		return present, err
	}
	if present.Version != version {
		return present, fmt.Errorf("register %q: %w: the current version is %d, not %d", r.name, ErrConflict, present.Version, version)
	}
	_, written, err := r.write(ctx, old, value)
	return written, err
}

// Update reads the value, has f compute the next one, and writes that if nobody
// else wrote in between; otherwise it does so again, for as long as the context
// lets it. f can be called several times and must not depend on that. An error of
// f ends Update, which returns it and writes nothing.
//
// With ErrUnavailable the outcome may be unknown, as for CompareAndSwap.
func (r *Register[T]) Update(ctx context.Context, f func(T) (T, error)) (Versioned[T], error) {
	known, err := r.Snapshot(ctx)
	for backoff := (retry.Backoff{First: retry.First / 4, Last: retry.Last / 4}); ; {
		if err != nil {
			return known.Versioned, err
		}
		next, refused := f(known.Value)
		if refused != nil {
			return known.Versioned, refused
		}
		written, failed := known.Swap(ctx, next)
		if failed == nil || !errors.Is(failed, ErrConflict) {
			return written.Versioned, failed
		}
		if known = written; !known.Known() { // or else who was first is known, and it is tried at once
			backoff.Pause(ctx)
			known, err = r.Snapshot(ctx)
		}
		if ctx.Err() != nil {
			return known.Versioned, fmt.Errorf("register %q: gave up after repeated concurrent writes: %w: %w", r.name, ErrConflict, ctx.Err())
		}
	}
}

// Delete removes the value if the register is still at the version. Errors are as
// for CompareAndSwap; removing what is not there is none.
func (r *Register[T]) Delete(ctx context.Context, version uint64) error {
	old, present, err := r.read(ctx)
	switch {
	case err != nil:
		return err
	case present.Version != version:
		return fmt.Errorf("register %q: %w: the current version is %d, not %d", r.name, ErrConflict, present.Version, version)
	case version == 0:
		return nil
	}
	if _, err := r.client.store.Swap(ctx, old, nil); err != nil {
		return r.fault("remove", err)
	}
	return nil
}

// Watch yields the present value, then each change; a consumer that is slower than
// the changes gets the latest value and not every one in between. It ends as
// Client.Watch does. While the service can't be reached it yields nothing. A value that is
// not a T is yielded as ErrConflict, and the sequence goes on.
func (r *Register[T]) Watch(ctx context.Context) iter.Seq2[Versioned[T], error] {
	scope := driver.Scope{Space: r.queue.Space, Name: r.queue.Name}
	return func(yield func(Versioned[T], error) bool) {
		var last uint64
		var queue []Entry
		first := true
		for change, err := range r.client.watchQueues(ctx, scope) {
			if err != nil {
				yield(Versioned[T]{}, err)
				return
			}
			if change.Kind == ObjectChanged {
				queue = change.Object.Entries
			}
			if change.Kind == WatchLost || change.Kind == ObjectChanged && first {
				continue // there is no value to speak of before the first WatchSynced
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

// read returns the stored entry, or one to begin with, and what it says.
func (r *Register[T]) read(ctx context.Context) (driver.Entry, Versioned[T], error) {
	var none Versioned[T]
	old := driver.Entry{Queue: r.queue}
	stored, err := r.client.value(ctx, r.queue)
	if err != nil {
		return old, none, fmt.Errorf("register %q: read: %w", r.name, err)
	}
	if stored.ID == "" {
		return old, none, nil
	}
	_, value, err := r.decode(stored)
	return stored, value, err
}

// latest is the value in a register's queue. On a service where a write is one
// entry that goes and one that comes, both may show for a moment.
func (r *Register[T]) latest(queue []Entry) (Versioned[T], error) {
	if len(queue) == 0 {
		return Versioned[T]{}, nil
	}
	_, value, err := r.decode(queue[len(queue)-1].stored)
	return value, err
}

func (r *Register[T]) decode(entry driver.Entry) (envelope, Versioned[T], error) {
	var env envelope
	value := Versioned[T]{Version: entry.Revision}
	err := json.Unmarshal(entry.Value, &env)
	if err == nil {
		value.By, value.At = env.By, strictjson.Time(env.At)
		err = decodeValue(env.Value, &value.Value)
	}
	if err != nil {
		return env, value, r.unreadable(err)
	}
	return env, value, nil
}

// unreadable is the error for a value that is not a T: the user's, or what a recipe stores.
func (r *Register[T]) unreadable(err error) error {
	const unreadable = "the stored data is malformed; remove the object to start over"
	switch kind := storedBy(r.queue.Space); kind {
	case "", KindRegister, KindCounter:
		return fmt.Errorf("register %q: %w: cannot decode the value as %T: %w", r.name, ErrConflict, *new(T), err)
	case KindJob, KindLimiter: // whose packages name it
		return fmt.Errorf("%w: %s: %w", ErrConflict, unreadable, err)
	default:
		return fmt.Errorf("%s %q: %w: %s: %w", kind, r.name, ErrConflict, unreadable, err)
	}
}

// write swaps the value. It returns what is there then, as far as that is known.
func (r *Register[T]) write(ctx context.Context, old driver.Entry, value T) (driver.Entry, Versioned[T], error) {
	var none Versioned[T]
	env, data, err := r.encode(value, old)
	if err != nil {
		return old, none, err
	}
	mine := func(e driver.Entry) bool {
		stored, _, _ := r.decode(e)
		return stored.ID == env.ID
	}
	entry, err := r.client.swap(ctx, old, data, mine, false)
	if err == nil {
		return entry, Versioned[T]{Value: value, Version: entry.Revision, By: env.By, At: env.At}, nil
	}
	now, known := r.instead(entry)
	if !known {
		entry = driver.Entry{}
	}
	return entry, now, r.fault("write", err)
}

// instead is what an engine says is there instead of what was expected, if it does.
func (r *Register[T]) instead(entry driver.Entry) (now Versioned[T], known bool) {
	if entry.Queue == (driver.Queue{}) || entry.ID == "" {
		return now, entry.Queue != (driver.Queue{})
	}
	_, now, err := r.decode(entry)
	return now, err == nil
}

// set writes a value whatever is there, also if that can't be read.
func (r *Register[T]) set(ctx context.Context, value T) error {
	for backoff := (retry.Backoff{}); ; backoff.Pause(ctx) {
		old, err := r.client.value(ctx, r.queue)
		if err != nil {
			return fmt.Errorf("register %q: read: %w", r.name, err)
		}
		_, _, err = r.write(ctx, old, value)
		switch {
		case !errors.Is(err, ErrConflict):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("register %q: gave up after repeated concurrent writes: %w: %w", r.name, err, ctx.Err())
		}
	}
}

// encode is the value as it is stored in place of another. It may have a problem that the other has: who
// changes a part of it can't help what is in the rest. What a recipe stores was checked piece by piece.
func (r *Register[T]) encode(value T, old driver.Entry) (envelope, []byte, error) {
	encoded, err := encodeAny("value", value, maxValue)
	if err != nil {
		return envelope{}, nil, err
	}
	if _, pieces := any(value).(verbatim); !pieces {
		if problem := strictjson.Problem(encoded); problem != "" && !hasProblem(old) {
			return envelope{}, nil, &InvalidError{Field: "value", Problem: problem}
		}
	}
	env := envelope{ID: rand.Text(), By: r.client.opts.Owner, At: time.Now().UTC(), Value: encoded}
	return env, env.encode(), nil
}

// hasProblem reports whether a stored value is one that would be refused today.
func hasProblem(stored driver.Entry) bool {
	value, _, err := readStored[json.RawMessage](stored)
	return err == nil && strictjson.Problem(value) != ""
}

func (r *Register[T]) fault(what string, err error) error {
	if errors.Is(err, driver.ErrConflict) && !errors.Is(err, errUnsettled) {
		return fmt.Errorf("register %q: %s: %w: %w", r.name, what, ErrConflict, err)
	}
	return fmt.Errorf("register %q: %s: %w", r.name, what, r.client.fault(err))
}
