package recipes

import (
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A client with only read access cannot remove an overdue entry. Its views omit the entry instead, because the next client to
// acquire the lock will remove it. They show it if others wait behind it, because it then does block them.

// viewReader returns the reader for results that are only displayed.
func (c *Client) viewReader() storeReader {
	if reaping, ok := c.reader.(reapingStore); ok {
		reaping.hides = true
		return reaping
	}
	return c.reader
}

// withoutOverdue removes those of the given entries that are alone in their queue. It keeps one whose value was not readable,
// because that may be why Reap was denied.
func withoutOverdue(entries, overdue []driver.Entry) []driver.Entry {
	if len(overdue) == 0 {
		return entries
	}
	lengths, versions := map[driver.Queue]int{}, map[string]uint64{}
	for _, e := range entries {
		lengths[e.Queue]++
	}
	for _, e := range overdue {
		versions[e.ID] = e.Version
	}
	return slices.DeleteFunc(entries, func(e driver.Entry) bool {
		return lengths[e.Queue] == 1 && e.Value != nil && versions[e.ID] == e.Version
	})
}

// A hidingSink is withoutOverdue for the events of a watch. It is safe for concurrent use.
type hidingSink struct {
	sink func(driver.Event)

	mu     sync.Mutex
	queues map[driver.Queue]*hidingQueue // those that have had a detachable entry since they were last empty
}

type hidingQueue struct {
	ids     map[string]struct{}
	overdue *driver.Entry // nil if there is none
	hidden  bool          // the sink has received a Delete for overdue
}

func (h *hidingSink) apply(ev driver.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := ev.Entry
	if ev.Type == driver.Reset {
		h.queues = map[driver.Queue]*hidingQueue{}
	}
	if ev.Type == driver.Put && h.queues[e.Queue] == nil && isDetachable(e) {
		h.queues[e.Queue] = &hidingQueue{ids: map[string]struct{}{}}
	}
	h.sink(ev)
	q := h.queues[e.Queue]
	if q == nil {
		return
	}
	q.ids[e.ID] = struct{}{}
	if ev.Type == driver.Delete {
		delete(q.ids, e.ID)
	}
	if q.overdue != nil && q.overdue.ID == e.ID { // it was renewed or removed
		q.overdue, q.hidden = nil, false
	}
	h.update(q)
	if len(q.ids) == 0 {
		delete(h.queues, e.Queue)
	}
}

// hide marks an entry as overdue, until its next event.
func (h *hidingSink) hide(e driver.Entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if q := h.queues[e.Queue]; q != nil && q.overdue == nil && e.Value != nil {
		q.overdue = &e
		h.update(q)
	}
}

func (h *hidingSink) update(q *hidingQueue) {
	switch hidden := q.overdue != nil && len(q.ids) == 1; {
	case hidden == q.hidden:
	case hidden:
		q.hidden = true
		h.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q.overdue.Queue, ID: q.overdue.ID}, SessionOver: true})
	default:
		q.hidden = false
		h.sink(driver.Event{Type: driver.Put, Entry: *q.overdue})
	}
}
