package recipes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Deadlock is a cycle of callers that each hold a lock and wait for the next caller's. Other processes wrote
// its contents; treat them as untrusted.
//
// A caller counts as holding a lock while it waits with a context that is derived from that lock's
// [Hold.Context]; see also [WithEnclosingSessions]. If such a wait lasts for half a second, the caller records
// it in the backend, which costs two commits. Waits with an unrelated context, waits for a lock that uses
// MutexOptions.Path, and the waits of legacy processes ([Entry.IsLegacy]) are never part of a Deadlock.
type Deadlock struct {
	// Waits lists the cycle. Each wait's lock is held by the caller of the next wait, and the last one's by the
	// caller of the first.
	Waits []NestedWait
}

// A NestedWait is the wait of a caller that holds another lock.
type NestedWait struct {
	Waiter Owner
	Since  time.Time // when the wait started, by the waiter's clock
	Holds  string    // the name of the lock that the caller holds
	Name   string    // the name of the lock that it waits for
	Holder Owner     // a holder of that lock; zero if there is none or it is another program

	record *waitRecord
}

// String returns a human-readable description of the wait, without escaping.
func (w NestedWait) String() string {
	return fmt.Sprintf("%s holds %q and waits for %q", w.Waiter, w.Holds, w.Name)
}

// String returns a human-readable description of the cycle, without escaping.
func (d Deadlock) String() string {
	parts := make([]string, len(d.Waits))
	for i, w := range d.Waits {
		parts[i] = w.String()
	}
	return strings.Join(parts, "; ")
}

// Since returns when the last wait of the cycle started.
func (d Deadlock) Since() (since time.Time) {
	for _, w := range d.Waits {
		since = laterOf(since, w.Since)
	}
	return since
}

// victim returns the index of the youngest wait that yields, or -1. All clients agree on it, because the store orders
// the records.
func (d Deadlock) victim() int {
	victim := -1
	for i, w := range d.Waits {
		if w.record.Yields && (victim < 0 || w.record.revision > d.Waits[victim].record.revision) {
			victim = i
		}
	}
	return victim
}

func (d Deadlock) startingAt(i int) Deadlock {
	return Deadlock{slices.Concat(d.Waits[i:], d.Waits[:i])}
}

// A DeadlockError reports that a wait was ended to resolve a deadlock; see MutexOptions.FailOnDeadlock. It
// matches [ErrDeadlock]. The other callers continue once this one has released its locks.
type DeadlockError struct {
	Name     string   // the lock that was not acquired
	Deadlock Deadlock // starts with the caller's wait
}

// Error implements the error interface.
func (e *DeadlockError) Error() string {
	return fmt.Sprintf("lock %q: gave up waiting to end a deadlock: %s", e.Name, e.Deadlock)
}

// Unwrap returns [ErrDeadlock], for [errors.Is].
func (e *DeadlockError) Unwrap() error { return ErrDeadlock }

// FindDeadlocks returns the deadlocks among objects of one backend, as [Client.Objects] or [Client.Watch]
// reported them. Only the objects for which [Object.NestedWaits] is not empty matter. Such objects are not an
// atomic snapshot, so a result is certain only if it persists; [Client.Deadlocks] verifies that.
func FindDeadlocks(objects []Object) []Deadlock { return newWaitGraph(objects).deadlocks() }

// NestedWaits returns the IDs of the waits for a lock whose callers hold other locks. It lets a consumer of
// [Client.Watch] decide when to call [FindDeadlocks].
func (o Object) NestedWaits() []string {
	var ids []string
	for _, w := range o.nested {
		ids = append(ids, w.id)
	}
	return ids
}

// Deadlocks returns the backend's deadlocks. It reports a cycle from about half a second after its last wait
// has started. Converging waits, shared holds, and a semaphore that can still free enough permits are not
// deadlocks, and neither are goroutines that merely share a client.
//
// Deadlocks costs one listing, and one or two reads for each lock with a nested wait. If it finds a cycle, it
// repeats them. It does not need a session, and returns the errors of [Client.Objects].
func (c *Client) Deadlocks(ctx context.Context) ([]Deadlock, error) {
	graph, err := c.readWaitGraph(ctx)
	if err != nil {
		return nil, fmt.Errorf("find deadlocks: %w", err)
	}
	return graph.deadlocks(), nil
}

// readWaitGraph reads the wait-for graph. If it has a deadlock, the result contains only the records that two
// consecutive reads both found. Those existed at one instant, and so did the holds that they list and that still exist.
func (c *Client) readWaitGraph(ctx context.Context) (*waitGraph, error) {
	first, err := c.readNestedWaits(ctx)
	if err != nil {
		return nil, err
	}
	if graph := newWaitGraph(first); len(graph.stuck) == 0 {
		return graph, nil
	}
	second, err := c.readNestedWaits(ctx)
	if err != nil {
		return nil, err
	}
	type key struct{ name, id string }
	seen := map[key]bool{}
	for _, o := range first {
		for _, id := range o.NestedWaits() {
			seen[key{o.Name, id}] = true
		}
	}
	for i, o := range second {
		second[i].nested = slices.DeleteFunc(o.nested, func(w waitRecord) bool { return !seen[key{o.Name, w.id}] })
	}
	return newWaitGraph(second), nil
}

// readNestedWaits returns the locks that have nested waits.
func (c *Client) readNestedWaits(ctx context.Context) ([]Object, error) {
	entries, err := c.list(ctx, driver.Scope{Space: driver.SpaceWait, Prefix: true, Partial: true})
	if err != nil {
		return nil, err
	}
	records := map[string][]waitRecord{}
	for _, e := range entries {
		if w, ok := readWaitRecord(e); ok && w.Frozen == nil && validateName(e.Queue.Name) == nil {
			records[e.Queue.Name] = append(records[e.Queue.Name], w)
		}
	}
	locks := make([]Object, 0, len(records))
	for name, nested := range records {
		lock, err := c.Inspect(ctx, name)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(lock.Entries, func(e Entry) bool { return e.Permits > 0 }) {
			limit, err := c.readValue(ctx, driver.Queue{Space: driver.SpaceLimit, Name: name})
			if err != nil {
				return nil, err
			}
			lock.State = readSemaphoreState(limit)
		}
		lock.nested = nested
		locks = append(locks, lock)
	}
	return locks, nil
}
