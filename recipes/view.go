package recipes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Filter selects objects. The zero value selects all objects.
type Filter struct {
	// Kinds lists the kinds to select. [KindLock] matches every kind of lock. Defaults to all kinds.
	Kinds []Kind
	// Name selects the objects with exactly this name.
	Name string
	// Prefix selects the objects whose names start with it. It cannot be combined with Name.
	Prefix string
	// SummarizeAbove limits the cost of large work queues on SQL databases and Redis. If a queue has more items than this,
	// its [QueueState] lists the first few and counts the others. The default, 0, lists all items, as other stores and
	// outdated schemas always do.
	//
	// [Client.Watch] lets a growing queue reach twice this size first, and reports all objects and [WatchSynced] again when
	// it switches. It spends at most a tenth of its time on summaries, so they can lag by seconds.
	SummarizeAbove int
}

// LargeQueue is the number of items above which [Queue.Scan] reads pages. It is also a good Filter.SummarizeAbove.
const LargeQueue = 1000

func (f Filter) validate() error {
	if problem := textProblem(f.Prefix, driver.MaxName); problem != "" {
		return &InvalidError{Field: "Filter.Prefix", Problem: problem}
	}
	if f.SummarizeAbove < 0 {
		return &InvalidError{Field: "Filter.SummarizeAbove", Problem: "is negative"}
	}
	if f.Name == "" {
		return nil
	}
	if f.Prefix != "" {
		return &InvalidError{Field: "Filter.Prefix", Problem: "cannot be combined with Name"}
	}
	return validateName(f.Name)
}

// spacesOf returns the spaces in which objects of the given kinds are stored.
func spacesOf(kinds []Kind) []space {
	var all []space
	for _, kind := range kinds {
		for _, s := range kind.spaces() {
			if !slices.Contains(all, s) {
				all = append(all, s)
			}
		}
	}
	return all
}

// scope returns a scope that covers the selected objects in s. The zero space stands for all spaces.
func (f Filter) scope(s space) driver.Scope {
	switch {
	case s.name == "":
		return driver.Scope{Name: cmp.Or(f.Name, f.Prefix), Prefix: true, Partial: true, Needs: f.neededSpaces()}
	case f.Name == "":
		return driver.Scope{Space: s.name, Name: f.Prefix, Prefix: true}
	case s.parts:
		return driver.Scope{Space: s.name, Name: f.Name + driver.PartSeparator, Prefix: true}
	}
	return driver.Scope{Space: s.name, Name: f.Name}
}

// spaces returns the spaces that the selected objects can be stored in.
func (f Filter) spaces() []space {
	if len(f.Kinds) == 0 {
		return spacesOf(Kinds())
	}
	return spacesOf(f.Kinds)
}

// neededSpaces returns the Needs of a scope that covers all spaces.
func (f Filter) neededSpaces() string {
	spaces := f.spaces()
	names := make([]string, len(spaces))
	for i, s := range spaces {
		names[i] = s.name
	}
	return strings.Join(names, ",")
}

// matches reports whether f selects o. It does not check Prefix, which the scope already enforces.
func (f Filter) matches(o Object) bool {
	if f.Name != "" && o.Name != f.Name {
		return false
	}
	return len(f.Kinds) == 0 || slices.ContainsFunc(f.Kinds, func(kind Kind) bool {
		return kind == o.Kind || kind == KindLock && o.Kind.Family() == KindLock
	})
}

// Objects returns the objects that match the filter, sorted by name and then by kind. An object exists if it
// has entries or stored state. The result omits locks that use MutexOptions.Path, and the values of queue
// items. Each wait queue is read consistently, but the result as a whole is not an atomic snapshot.
//
// Objects does not need a session. It lists the whole root or, if the filter sets Kinds or Name, or Prefix on etcd, each
// namespace that the objects can be stored in, which is one to five per kind. The cost grows with the number of entries
// and stored values that it lists.
//
// It returns [ErrUnavailable], [ErrDenied], [ErrClosed], [ErrInvalid] or the context's error.
func (c *Client) Objects(ctx context.Context, filter Filter) ([]Object, error) {
	if err := filter.validate(); err != nil {
		return nil, err
	}
	spaces := filter.spaces()
	if len(filter.Kinds) == 0 && filter.Name == "" {
		spaces = []space{{}}
	}
	cache := newObjectCache(locateObject, filter)
	cache.keepSource = true
	cache.apply(driver.Event{Type: driver.Reset})
	for i, s := range spaces {
		entries, err := c.readSpace(ctx, filter, s, i == 0) // the later reads are at least as recent
		if err != nil {
			return nil, fmt.Errorf("list objects: %w", err)
		}
		for _, e := range entries {
			cache.apply(driver.Event{Type: driver.Put, Entry: e})
		}
	}
	cache.apply(driver.Event{Type: driver.Synced})
	return cache.objects(), nil
}

// Inspect returns the state of the named lock, of any kind, without acquiring it. The result has no entries
// if the lock has no holders or waiters.
//
// Inspect costs one read. Because it reads only the wait queue, State is nil even for a semaphore, and the
// result omits the waiters that wait for a freeze to end. Errors are those of [Client.Objects].
func (c *Client) Inspect(ctx context.Context, name string) (Object, error) {
	if err := validateName(name); err != nil {
		return Object{}, err
	}
	entries, err := c.listSpace(ctx, Filter{Name: name}, space{name: driver.SpaceLock})
	if err != nil {
		return Object{}, fmt.Errorf("inspect lock %q: %w", name, err)
	}
	lock := &lockModel{keepSource: true}
	for _, e := range entries {
		lock.put(e, "")
	}
	return lock.snapshot(name), nil
}

// Waiters returns the waiters behind an exclusive hold, in order. It is intended for recipes in other
// packages. It can be cheaper than [Client.Inspect], because the first call may miss waiters that arrived after this
// client acquired the lock. If the hold has waited for a freeze, the last waiters are those that have not rejoined the
// queue yet; see [Entry.Frozen]. On lease stores it always returns nil. Errors are those of Client.Inspect.
func (h *Hold) Waiters(ctx context.Context) ([]Entry, error) {
	if h.entry.session.queues == nil {
		return nil, nil
	}
	own, scope := h.entry.snapshot(), h.lock.scope()
	var parked []waitRecord
	scope.Behind = own.ID
	if h.entry.thawed { // read them first, because they move from there to the queue
		var err error
		if parked, err = h.lock.parkedWaiters(ctx); err != nil {
			return nil, fmt.Errorf("inspect %s: %w", h.lock.describe(), err)
		}
		scope.Behind = ""
	}
	entries, err := h.lock.client.list(ctx, scope)
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", h.lock.describe(), err)
	}
	lock := &lockModel{keepSource: true}
	lock.put(own, "")
	for _, e := range entries {
		if e.Revision > own.Revision {
			lock.put(e, "")
		}
	}
	o := lock.snapshot(h.lock.name)
	o.addWaits(parked)
	return o.Waiters(), nil
}

// Lock returns the state of the named lock. Despite its name, it does not acquire the lock.
//
// Deprecated: Use [Client.Inspect] to read a lock's state, or [Mutex.Lock] to acquire it.
func (c *Client) Lock(ctx context.Context, name string) (Object, error) { return c.Inspect(ctx, name) }

// listSpace returns the entries in s that may belong to the selected objects.
func (c *Client) listSpace(ctx context.Context, filter Filter, s space) ([]driver.Entry, error) {
	return c.readSpace(ctx, filter, s, false)
}

// readSpace is like listSpace, with the confirm of driver.Scope.
func (c *Client) readSpace(ctx context.Context, filter Filter, s space, confirm bool) ([]driver.Entry, error) {
	scope := filter.scope(s)
	scope.Confirm = confirm
	return readUntilClosed(ctx, c, func(ctx context.Context) ([]driver.Entry, error) {
		return c.readerFor(filter, scope).List(ctx, scope)
	})
}

func (c *Client) list(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return readUntilClosed(ctx, c, func(ctx context.Context) ([]driver.Entry, error) { return c.reader.List(ctx, scope) })
}

// readUntilClosed calls read with a context that closing the client cancels, and maps its error.
func readUntilClosed[T any](ctx context.Context, c *Client, read func(context.Context) (T, error)) (none T, _ error) {
	if c.ctx.Err() != nil {
		return none, ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	result, err := read(ctx)
	if err != nil && c.ctx.Err() != nil {
		return none, ErrClosed
	}
	return result, mapError(err)
}
