package recipes

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// A DeadlockRecord is the history of one [Deadlock], which started at [Deadlock.Since]. If a wait of the cycle is
// replaced by another, that is a new deadlock.
type DeadlockRecord struct {
	Deadlock
	ID    string // identifies the deadlock within its backend; all observers derive the same ID
	Ended Moment // zero while the deadlock lasts
}

// trackedWaits holds what a historyBuilder needs to find deadlocks, apart from the locks' queues.
type trackedWaits struct {
	nested map[string]*waitList               // by the name of the lock that they wait for
	limits map[string]*mirror.Register[State] // by the name of the semaphore
	// blocked counts the nested waits that block each hold. A key with only a Session stands for all holds of an owner.
	blocked map[holdRef]int
}

func newTrackedWaits() trackedWaits {
	return trackedWaits{map[string]*waitList{}, map[string]*mirror.Register[State]{}, map[holdRef]int{}}
}

// applyWait handles a Put or Delete event in driver.SpaceWait.
func (t trackedWaits) applyWait(ev driver.Event) {
	name := ev.Entry.Queue.Name
	list := t.nested[name]
	if list == nil {
		list = &waitList{}
	}
	if i := list.Find(ev.Entry.ID); i >= 0 {
		t.countBlocked(list.Entries()[i], -1)
		list.Remove(ev.Entry.ID)
	}
	if w, ok := readWaitRecord(ev.Entry); ok && ev.Type == driver.Put && w.Frozen == nil {
		t.countBlocked(w, 1)
		list.Put(w)
	}
	t.nested[name] = list
	if list.Len() == 0 {
		delete(t.nested, name)
	}
}

func (t trackedWaits) countBlocked(w waitRecord, delta int) {
	refs := slices.Clone(w.Holds)
	for _, id := range w.Sessions {
		refs = append(refs, holdRef{Session: id})
	}
	for _, ref := range refs {
		t.blocked[ref] += delta
		if t.blocked[ref] == 0 {
			delete(t.blocked, ref)
		}
	}
}

// applyLimit handles a Put or Delete event in driver.SpaceLimit.
func (t trackedWaits) applyLimit(ev driver.Event) {
	name := ev.Entry.Queue.Name
	limit := t.limits[name]
	if limit == nil {
		limit = &mirror.Register[State]{}
	}
	if ev.Type == driver.Put {
		limit.Put(ev.Entry, readSemaphoreState(ev.Entry))
	} else {
		limit.Remove(ev.Entry.ID)
	}
	t.limits[name] = limit
	if limit.Empty() {
		delete(t.limits, name)
	}
}

// checkDeadlocks updates the deadlocks after a change to the named lock. A search takes time proportional to all locks
// with nested waits, so it is skipped if the change can neither start nor end a deadlock.
func (h *historyBuilder) checkDeadlocks(name string, waitEnded bool) {
	switch {
	case !h.snapshotAt.IsZero(), h.waits.nested[name] == nil && !waitEnded:
	case len(h.deadlocks) > 0, h.hasBlockedHolder(name):
		h.updateDeadlocks(false)
	}
}

// hasBlockedHolder reports whether a holder of the named lock is in a nested wait.
func (h *historyBuilder) hasBlockedHolder(name string) bool {
	q := h.queues[driver.Queue{Space: driver.SpaceLock, Name: name}]
	return q != nil && slices.ContainsFunc(q.Entries()[:h.countAdmitted(q)], func(p trackedHold) bool {
		e := p.entry()
		return h.waits.blocked[holdRef{name, e.ID, e.Session}] > 0 || h.waits.blocked[holdRef{Session: e.OwnerID()}] > 0
	})
}

// updateDeadlocks emits the deadlocks that have started or ended. If repeat is set, it also emits those that continue.
func (h *historyBuilder) updateDeadlocks(repeat bool) {
	before := h.deadlocks
	h.deadlocks = map[string]DeadlockRecord{}
	for _, d := range FindDeadlocks(h.nestedLocks()) {
		id := deadlockID(d)
		record, known := before[id]
		if !known {
			record = DeadlockRecord{Deadlock: d, ID: id}
		}
		h.deadlocks[id] = record
		if repeat || !known {
			h.emit(Event{Type: EventDeadlock, Deadlock: record})
		}
		delete(before, id)
	}
	for _, record := range before {
		record.Ended = h.moment(record.Since())
		h.emit(Event{Type: EventDeadlock, Deadlock: record})
	}
}

// nestedLocks returns the locks that have nested waits, with the fields that a waitGraph reads.
func (h *historyBuilder) nestedLocks() (locks []Object) {
	for _, name := range slices.Sorted(maps.Keys(h.waits.nested)) {
		q := h.queues[driver.Queue{Space: driver.SpaceLock, Name: name}]
		if q == nil {
			continue
		}
		// The graph keeps pointers to the records, and its results outlive the list's next change.
		o := Object{Name: name, Holding: h.countAdmitted(q), nested: slices.Clone(h.waits.nested[name].Entries())}
		for _, p := range q.Entries() {
			o.Entries = append(o.Entries, p.entry())
		}
		if limit := h.waits.limits[name]; limit != nil && o.PermitsHeld() > 0 {
			o.State = limit.Latest()
		}
		locks = append(locks, o)
	}
	return locks
}

// deadlockID does not depend on the wait with which the cycle starts.
func deadlockID(d Deadlock) string {
	var waits []string
	for _, w := range d.Waits {
		waits = append(waits, w.Name+"/"+w.ID())
	}
	slices.Sort(waits)
	return strings.Join(waits, " ")
}
