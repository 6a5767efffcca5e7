package recipes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// MutexOptions configures a [Mutex], [RWMutex] or [Semaphore]. A nil *MutexOptions selects the defaults.
type MutexOptions struct {
	// Label is free-form text that is displayed next to the owner; see [Owner]. Defaults to the label of the
	// client's owner.
	Label string
	// Path is a raw path in the backend at which to lock. Use it to share a lock with other programs that use
	// the same layout. The mutex's name then matters only for freezes and messages. Defaults to a path derived
	// from the name, under the client's root.
	Path string
	// MinHold is the minimum time that a hold excludes other owners, even if it is unlocked sooner. Unlock
	// waits for MinHold to pass, and finishes in the background if its context is done first. A break, closing
	// the client or losing the session releases the lock regardless. Defaults to 0.
	MinHold time.Duration
	// MaxHold is the maximum duration of a hold. When it elapses, the hold is lost with [LostMaxHold].
	// Defaults to no limit.
	MaxHold time.Duration
	// Retain is how long this process keeps an uncontended lock after Unlock. During that time, the same
	// Mutex can reacquire the lock without contacting the backend, and other processes see the lock as held.
	//
	// A retained lock is released as soon as another owner joins the wait queue, requests its release or
	// breaks it. It is also released if the watch on the wait queue fails, and after 4095 reacquisitions.
	// Retain has no effect together with MinHold, Kind, Build or Publish. Defaults to 0, which disables retention.
	Retain time.Duration
	// Kind overrides the kind that the lock's entries report. It is intended for recipes that are built on a
	// lock, and does not affect locking. Defaults to the lock's own kind, such as "mutex".
	Kind Kind
	// Publish is the initial published value of the lock's entries, stored as JSON of at most 64 KiB. See
	// [Hold.Publish]. Defaults to none.
	Publish any
	// OverrideFreeze, if not empty, is the reason to acquire the lock even if it is frozen; see [Client.Freeze].
	// Each acquisition during a freeze writes an audit entry with the reason, and fails if it cannot.
	OverrideFreeze string
	// FailOnDeadlock lets a wait end with a [*DeadlockError] if it is part of a [Deadlock]. Of the waiters in a
	// cycle that set it, the youngest fails, within about two seconds. Its caller must then release its locks. While
	// a caller that holds a lock waits, the client calls [Client.Deadlocks] twice per second. Defaults to false.
	FailOnDeadlock bool
	// ExactFreezeOnly exempts the lock from freezes of a prefix, as an election is. Set it for a lock that live
	// traffic depends on. A freeze of its exact name still applies. Defaults to false.
	ExactFreezeOnly bool
	// Build makes the newest build win, so that an old deployment never overwrites a newer one. Lock and TryLock
	// fail with a [*SupersededError] if a higher number has acquired the lock before, or as soon as one waits for
	// it. An equal number is admitted, and a holder is never interrupted. Callers without a number are unaffected.
	//
	// The backend keeps the highest number until [Client.ResetBuild]. Each acquisition costs six more reads and a
	// commit. Only a [Mutex] without Path supports Build. It is from 1 to [MaxBuild], and defaults to 0, for none.
	Build uint64
	// Rollback, if not empty, is the reason to acquire the lock even if Build is superseded. The acquisition then
	// writes an audit entry, and fails if it cannot. The highest number remains, so other old builds still fail.
	Rollback string
}

func (o *MutexOptions) validateBuild() error {
	switch {
	case o.Build > MaxBuild:
		return &InvalidError{Field: "MutexOptions.Build", Problem: fmt.Sprintf("must be at most %d", uint64(MaxBuild))}
	case o.Build != 0 && o.Path != "":
		return errBuildNeedsMutex
	case o.Rollback != "" && o.Build == 0:
		return &InvalidError{Field: "MutexOptions.Rollback", Problem: "requires a build number"}
	case o.Rollback != "" && strings.TrimSpace(o.Rollback) == "":
		return &InvalidError{Field: "MutexOptions.Rollback", Problem: "must state a reason"}
	}
	return nil
}

var errBuildNeedsMutex = &InvalidError{Field: "MutexOptions.Build", Problem: "requires a Mutex without Path"}

func (o *MutexOptions) validate() error {
	if problem := textProblem(o.Path, 4*driver.MaxName); problem != "" {
		return &InvalidError{Field: "MutexOptions.Path", Problem: problem}
	}
	if o.Kind != "" && !o.Kind.valid() {
		return &InvalidError{Field: "MutexOptions.Kind", Problem: fmt.Sprintf("must be at most 64 letters, digits or characters from -_.~:@+,= (got %q)", o.Kind)}
	}
	if o.OverrideFreeze != "" && strings.TrimSpace(o.OverrideFreeze) == "" {
		return &InvalidError{Field: "MutexOptions.OverrideFreeze", Problem: "must state a reason"}
	}
	if o.MinHold < 0 {
		return &InvalidError{Field: "MutexOptions.MinHold", Problem: "must not be negative"}
	}
	if o.MaxHold < 0 {
		return &InvalidError{Field: "MutexOptions.MaxHold", Problem: "must not be negative"}
	}
	if o.Retain < 0 {
		return &InvalidError{Field: "MutexOptions.Retain", Problem: "must not be negative"}
	}
	if o.MaxHold > 0 && o.MinHold > o.MaxHold {
		return &InvalidError{Field: "MutexOptions.MinHold", Problem: "must not exceed MaxHold"}
	}
	return o.validateBuild()
}

// A lockable identifies a wait queue and implements the operations that all kinds of locks share.
type lockable struct {
	client *Client
	name   string
	queue  driver.Queue
	local  *localQueue // nil if each goroutine has its own entry
	*lockConfig
}

// A lockConfig holds a lock's options. It is immutable, so all of a client's locks with default options share one.
type lockConfig struct {
	owner     Owner
	minHold   time.Duration
	maxHold   time.Duration
	kind      Kind            // overrides the lock's own kind, unless empty
	published json.RawMessage // the initial published value of each entry
	mutexMode lockMode        // for a Mutex
	lingers   bool            // see entryMeta.Lingers

	override        string // the reason to ignore freezes, or ""
	exactFreezeOnly bool
	failOnDeadlock  bool
	build           uint64
	rollback        string

	// For a hold that will be detached; see makeDetachable.
	mark, holdID  string
	sessions      *sessionSlot                // nil for the client's slot
	checkCanceled func(context.Context) error // called if an entry may replace one that was evicted; nil without an ID
}

// newTemplate returns the metadata template for the lock's entries.
func (l *lockable) newTemplate(kind Kind, mode string, permits permitInfo) metaTemplate {
	t := newPermitTemplate(cmp.Or(l.kind, kind), mode, permits, l.owner)
	if l.exactFreezeOnly {
		t = t.withField("exact_freeze", json.RawMessage("true"))
	}
	if l.lingers {
		t = t.withField("lingers", json.RawMessage("true"))
	}
	if l.build != 0 {
		t = t.withField("build", strconv.AppendUint(nil, l.build, 10))
	}
	if l.holdID != "" {
		id, _ := json.Marshal(l.holdID) // a string always encodes
		t = t.withField("hold_id", id)
	}
	return t.withPublished(l.published)
}

func (c *Client) newLockable(name string, opts *MutexOptions) (lockable, error) {
	l := lockable{
		client: c, name: name, lockConfig: &c.defaultConfig,
		queue: driver.Queue{Space: driver.SpaceLock, Name: name},
	}
	if err := validateName(name); err != nil || opts == nil {
		return l, err
	}
	if err := opts.validate(); err != nil {
		return l, err
	}
	if opts.Path != "" {
		l.queue = driver.Queue{Raw: opts.Path}
	}
	if opts.Label == "" && opts.MinHold == 0 && opts.MaxHold == 0 && opts.Retain == 0 && opts.Kind == "" && opts.Publish == nil &&
		opts.OverrideFreeze == "" && !opts.ExactFreezeOnly && !opts.FailOnDeadlock && opts.Build == 0 {
		return l, nil
	}
	published, err := encodePublished("MutexOptions.Publish", opts.Publish)
	config := lockConfig{
		owner: c.opts.Owner, minHold: opts.MinHold, maxHold: opts.MaxHold, kind: opts.Kind, published: published,
		override: opts.OverrideFreeze, exactFreezeOnly: opts.ExactFreezeOnly, failOnDeadlock: opts.FailOnDeadlock,
		build: opts.Build, rollback: opts.Rollback, lingers: opts.MinHold > 0 || opts.Retain > 0,
	}
	if opts.Label != "" {
		config.owner.Label = sanitize(opts.Label)
	}
	l.lockConfig = &config
	config.mutexMode.meta = l.newTemplate(KindMutex, "", permitInfo{})
	return l, err
}

// scope returns a scope that selects only the lock's wait queue.
func (l *lockable) scope() driver.Scope {
	return driver.Scope{Space: l.queue.Space, Name: l.queue.Name, Raw: l.queue.Raw}
}

func validateName(name string) error {
	if name == "" {
		return &InvalidError{Field: "name", Problem: "is empty"}
	}
	if problem := textProblem(name, driver.MaxName); problem != "" {
		return &InvalidError{Field: "name", Problem: problem}
	}
	return nil
}

// checkReentry returns ErrDeadlock if ctx is derived from a live hold of this lock.
func (l *lockable) checkReentry(ctx context.Context) error {
	if alreadyHolds(ctx, l.client, l.queue) {
		return fmt.Errorf("%s: %w", l.describe(), ErrDeadlock)
	}
	return nil
}

// A Mutex is a distributed mutual exclusion lock. It has at most one holder among all processes that use the
// same backend, root and name. Waiters are served in FIFO order. Most callers should use [Mutex.Do].
//
// Create a Mutex with [Client.Mutex]. It does not contact the backend until it is used, does not need to be
// closed, and is safe for concurrent use. It is not reentrant: locking with a context derived from a hold of
// the same mutex and client returns [ErrDeadlock].
//
// Goroutines that share a Mutex wait in a local FIFO queue and share one entry in the backend. They hand the
// lock to each other without contacting the backend, and each hold still gets a larger fencing token than the
// last. Handoffs stop after 20 ms or 4095 handoffs, so other processes wait only until the hold in progress
// at that point has ended. Goroutines that use separate Mutex values, or a Mutex with MinHold, Kind, Build or
// Publish, each have their own entry.
type Mutex struct {
	lockable
}

// Mutex returns the mutex with the given name. A name is 1 to 512 bytes of UTF-8 without control characters.
// Names may contain "/", but are not hierarchical: "a" and "a/b" never block each other.
//
// A nil opts selects the defaults. Mutex returns [ErrInvalid] if the name or an option is invalid.
func (c *Client) Mutex(name string, opts *MutexOptions) (*Mutex, error) {
	l, err := c.newLockable(name, opts)
	if err != nil {
		return nil, err
	}
	m := &Mutex{l}
	if l.kind == "" && l.published == nil && l.minHold == 0 && l.build == 0 {
		m.local = &localQueue{lock: &m.lockable}
		if opts != nil {
			m.local.retain = opts.Retain
		}
	}
	return m, nil
}

// Name returns the name of the mutex.
func (m *Mutex) Name() string { return m.name }

// Lock joins the wait queue and blocks until it acquires the lock. It keeps waiting through backend restarts
// and failures for as long as the session lasts, and while the lock is frozen. ctx limits only the wait, not
// the lifetime of the hold.
//
// If ctx is done first, Lock leaves the wait queue. The error matches the context's error and [ErrHeld], or
// [ErrUnavailable] instead of ErrHeld if the backend never confirmed the queue entry.
//
// Lock can also return:
//
//   - [ErrLost] if the session ends or another client removes the queue entry
//   - [ErrUnavailable] if no session can be opened
//   - [ErrDenied] if the backend rejects the credentials
//   - [ErrDeadlock] if ctx is derived from a hold of the same mutex, or with MutexOptions.FailOnDeadlock
//   - [ErrSuperseded] with MutexOptions.Build
//   - [ErrClosed] if the client is closed
func (m *Mutex) Lock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return m.lock(ctx, &m.mutexMode) })
}

// LockBy is intended for recipes in other packages whose acquisition involves more than locking. It calls
// take, which performs the whole acquisition using a lock function that behaves like [Mutex.Lock]. A [Trace]
// sees a single wait and only the hold that take returns.
func (m *Mutex) LockBy(ctx context.Context, take func(lock func(context.Context) (*Hold, error)) (*Hold, error)) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(outer context.Context) (*Hold, error) {
		return take(func(ctx context.Context) (*Hold, error) {
			return m.lock(context.WithValue(ctx, observerKey{}, observerOf(outer, &m.lockable)), &m.mutexMode)
		})
	})
}

// TryLock acquires the lock if it has no holder, no waiters and no freeze, and otherwise returns a [*HeldError]
// immediately. If TryLock loses a race after joining the wait queue, it removes its entry in the background.
// Other errors are those of [Mutex.Lock].
func (m *Mutex) TryLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return m.tryLock(ctx, &m.mutexMode) })
}

// Do acquires the lock, calls f and releases the lock, even if f panics. The context passed to f is canceled
// when the lock is lost or ctx is done, so ctx limits both the wait and the work. If ctx is done by the time of
// the grant, Do returns its error without calling f.
//
// If the lock was held throughout, Do returns f's result. It waits up to CloseTimeout for the release, which then continues
// in the background with a warning. If the lock was lost while f was running, the result matches [ErrLost] even if f returned
// nil, and LostError.Succeeded reports whether it did.
//
// To limit only the wait, or to skip the work if the lock is held, use [TryDo].
func (m *Mutex) Do(ctx context.Context, f func(ctx context.Context, hold *Hold) error) error {
	return Do(ctx, m, f)
}
