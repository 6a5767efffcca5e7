package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// MutexOptions adjust a Mutex or an RWMutex. A nil *MutexOptions means all
// defaults.
type MutexOptions struct {
	// Label is shown beside the owner, and can be any text: see Owner. Defaults to the
	// label of the client's owner.
	Label string
	// Path is a path of the service, taken as it is, for excluding other programs
	// that lock it by the same layout. The mutex's name is then only for messages
	// and errors. Defaults to a place under the client's root, made from the name.
	Path string
	// MinHold is the shortest time for which a hold keeps others out, also when it
	// is unlocked earlier: Unlock waits for it, and goes on in the background when
	// its context ends. Closing the client or losing the session ends it. Defaults
	// to 0.
	MinHold time.Duration
	// MaxHold is the longest time for which a hold lasts; then it is lost, with
	// LostMaxHold. Defaults to no limit.
	MaxHold time.Duration
	// Retain is for how long after Unlock the lock stays with this process while nobody
	// else wants it. Until then the same Mutex locks it without asking the service. To
	// others it looks held. It is given up when another enters the queue, asks for it or
	// breaks it; when the watch that tells of others fails; and after 4095 times. It has no
	// effect on a Mutex with MinHold, Kind or Publish. Defaults to 0: not at all.
	Retain time.Duration
	// Kind is what the entries are shown as, for recipes that are made of a lock. It
	// changes nothing else. Defaults to the lock's own kind, such as "mutex".
	Kind Kind
	// Publish is what the entries show from the start, as JSON of at most 64 KiB:
	// see Hold.Publish. Defaults to nothing.
	Publish any
}

func (o *MutexOptions) validate() error {
	if problem := textProblem(o.Path, 4*driver.MaxName); problem != "" {
		return &InvalidError{Field: "MutexOptions.Path", Problem: problem}
	}
	if o.Kind != "" && !o.Kind.plain() {
		return &InvalidError{Field: "MutexOptions.Kind", Problem: fmt.Sprintf("must be at most 64 letters, digits or characters from -_.~:@+,= (got %q)", o.Kind)}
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
	return nil
}

// A lockable is what locks of a name have in common, whatever their mode.
type lockable struct {
	client *Client
	name   string
	queue  driver.Queue
	local  *localQueue // of the goroutines that share a place in the queue; nil if each has its own
	*lockStyle
}

// A lockStyle is what many locks of a client have in common. It does not change.
type lockStyle struct {
	owner   Owner
	minHold time.Duration
	maxHold time.Duration
	kind    Kind            // "" for the lock's own
	shows   json.RawMessage // what entries publish from the start
	plain   template        // of a Mutex's entries
}

// note is the template of the lock's entries.
func (l *lockable) note(kind Kind, mode string) template {
	if l.kind != "" {
		kind = l.kind
	}
	return newTemplate(kind, mode, l.owner).publishing(l.shows)
}

func (c *Client) lockable(name string, opts *MutexOptions) (lockable, error) {
	l := lockable{
		client: c, name: name, lockStyle: &c.style,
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
	if opts.Label == "" && opts.MinHold == 0 && opts.MaxHold == 0 && opts.Kind == "" && opts.Publish == nil {
		return l, nil
	}
	shows, err := publication("MutexOptions.Publish", opts.Publish)
	style := lockStyle{owner: c.opts.Owner, minHold: opts.MinHold, maxHold: opts.MaxHold, kind: opts.Kind, shows: shows}
	if opts.Label != "" {
		style.owner.Label = readable(opts.Label)
	}
	l.lockStyle = &style
	style.plain = l.note(KindMutex, "")
	return l, err
}

// scope is the lock's queue.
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

// refuseReentry returns ErrDeadlock if the context is that of a hold of the queue.
func (l *lockable) refuseReentry(ctx context.Context) error {
	if holdsAlready(ctx, l.client, l.queue) {
		return fmt.Errorf("lock %q: %w", l.name, ErrDeadlock)
	}
	return nil
}

// A Mutex is a lock that one holder at a time has, among all processes that use
// the same service, root and name. Waiting is first come, first served.
//
// It is made by Client.Mutex, sends nothing until it is used, and needs no
// closing. All methods may be called at the same time. It is not reentrant: a
// context that comes from a hold of the same mutex and client is refused with
// ErrDeadlock. Most callers want Do.
//
// Goroutines that use the same Mutex line up inside the process, in order, and pass
// the lock on: up to 4095 times, and for 20 ms at most, so that others wait for one
// hold longer at the most that began within that time. Each hold has a larger token
// than the one before, and none of them costs the service anything; in the queue
// they are one entry. Those that use Mutexes of their own, or one with MinHold, each
// stand in the queue.
type Mutex struct {
	lockable
}

// Mutex makes a mutex called name: 1 to 512 bytes of UTF-8 without control
// characters. Names may contain "/", which means nothing: "a" and "a/b" never
// block each other. A nil opts means all defaults. It returns ErrInvalid when
// the name or an option is out of range.
func (c *Client) Mutex(name string, opts *MutexOptions) (*Mutex, error) {
	l, err := c.lockable(name, opts)
	if err != nil {
		return nil, err
	}
	m := &Mutex{l}
	if l.kind == "" && l.shows == nil && l.minHold == 0 {
		m.local = &localQueue{lock: &m.lockable}
		if opts != nil {
			m.local.retain = opts.Retain
		}
	}
	return m, nil
}

// Name is the name of the mutex.
func (m *Mutex) Name() string { return m.name }

// Lock waits in line until the lock is held. The context bounds the waiting,
// not the life of the hold; when it ends, the place in the queue is given up and
// the error matches the context's and ErrHeld, or ErrUnavailable if the service
// did not even confirm the place.
//
// While Lock waits it rides out restarts and failures of the service for as long
// as the session can last. It returns ErrLost when the session ends or the place
// is removed by someone else, ErrUnavailable when no session can be opened,
// ErrDenied when the service refuses the credentials, ErrDeadlock when the context
// is that of a hold of the same mutex, and ErrClosed when the client is closed.
func (m *Mutex) Lock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return m.lock(ctx, m.plain, false) })
}

// LockBy is for recipes outside this package, whose holder has more to do than to lock. take does
// all of that, by a function that locks as Lock does. A Trace hears of one wait, and of the hold that
// take returns, but not of others.
func (m *Mutex) LockBy(ctx context.Context, take func(lock func(context.Context) (*Hold, error)) (*Hold, error)) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(context.Context) (*Hold, error) {
		return take(func(ctx context.Context) (*Hold, error) { return m.lock(ctx, m.plain, false) })
	})
}

// TryLock returns the lock if nobody has it or waits for it, and otherwise a
// *HeldError at once. If the lock was taken while TryLock entered the queue, it
// leaves again in the background. Other errors are as for Lock.
func (m *Mutex) TryLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return m.tryLock(ctx, m.plain, false) })
}

// Do locks, calls f and unlocks, also when f panics. The context given to f ends
// when the lock is lost or when ctx ends; so ctx bounds the waiting and the work.
// Do returns f's error joined with that of the release: ErrLost if the lock was
// lost while f ran, even if f returned nil.
func (m *Mutex) Do(ctx context.Context, f func(ctx context.Context, hold *Hold) error) error {
	return do(ctx, m.Lock, m.minHold+m.client.opts.CloseTimeout, f)
}

// do calls f while a lock is held. The release has the given time.
func do[H Held](ctx context.Context, lock func(context.Context) (H, error), within time.Duration, f func(context.Context, H) error) (err error) {
	hold, err := lock(ctx)
	if err != nil {
		return err
	}
	work, cancel := context.WithCancelCause(hold.Context())
	stop := context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
	defer func() {
		stop()
		cancel(nil)
		release, end := context.WithTimeout(context.WithoutCancel(ctx), within)
		defer end()
		err = oneline.Join(err, hold.Unlock(release))
	}()
	return f(work, hold)
}
