package recipes

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// A queueModel models a work queue: its items without their values, the claims, the idle workers and the pause.
type queueModel struct {
	stored      map[string]*mirror.Register[*ItemInfo] // by item ID, without workers
	claims      map[string]*entryList                  // by item ID
	idleWorkers entryList
	pause       mirror.Register[*QueuePause]
	summary     *queueSummary // nil if stored has all items

	// The items combined with their workers, by ID and in delivery order, as of the last call of inOrder. Snapshots
	// share ordered, so it is never modified.
	items   map[string]*ItemInfo
	ordered []*ItemInfo
	changed map[string]bool // the IDs of the items that have changed since
}

func newQueueModel() *queueModel {
	return &queueModel{
		stored: map[string]*mirror.Register[*ItemInfo]{}, claims: map[string]*entryList{},
		items: map[string]*ItemInfo{}, changed: map[string]bool{},
	}
}

func (m *queueModel) put(e driver.Entry, id string) {
	switch summary, _ := e.Handle.(*dispatch.Summary); {
	case summary != nil:
		m.putSummary(summary)
		return
	case e.Queue.Space == driver.SpaceTurn:
		m.idleWorkers.Put(internEntry(e))
		return
	case isPause(e.Queue):
		m.pause.Put(e, readPause(e))
		return
	case e.Queue.Space == driver.SpaceClaim:
		entry := internEntry(e)
		entry.Part = id
		putInto(m.claims, id, entry)
	default:
		rec := readRecord(e)
		m.putItem(e, id, &rec)
		return
	}
	m.markChanged(id)
}

// putItem adds or updates an item that the caller has already decoded.
func (m *queueModel) putItem(e driver.Entry, id string, rec *itemRecord) {
	c := m.stored[id]
	if c == nil {
		c = &mirror.Register[*ItemInfo]{}
		m.stored[id] = c
	}
	c.Put(e, rec.info(id))
	m.markChanged(id)
}

func (m *queueModel) remove(q driver.Queue, part, id string) {
	switch {
	case q.Space == driver.SpaceTurn:
		m.idleWorkers.Remove(id)
		return
	case isPause(q):
		m.pause.Remove(id)
		return
	case q.Space == driver.SpaceClaim:
		removeFrom(m.claims, part, id)
	default:
		if c := m.stored[part]; c != nil {
			c.Remove(id)
			if c.Empty() {
				delete(m.stored, part)
			}
		}
	}
	m.markChanged(part)
}

// markChanged records that an item's record or claims have changed.
func (m *queueModel) markChanged(id string) {
	if m.stored[id] == nil && m.items[id] == nil { // keeps the set small if there are no snapshots
		delete(m.changed, id)
	} else {
		m.changed[id] = true
	}
}

// inOrder returns the items in delivery order. It merges all changes since the last call in one pass.
func (m *queueModel) inOrder() []*ItemInfo {
	if len(m.changed) == 0 {
		return m.ordered
	}
	var removed, added []*ItemInfo
	for id := range m.changed {
		if old := m.items[id]; old != nil {
			removed = append(removed, old)
			delete(m.items, id)
		}
		if stored := m.stored[id]; stored != nil {
			item := *stored.Latest()
			if claims := m.claims[id]; claims != nil {
				item.setWorker(claims.Entries()[0])
			}
			m.items[id], added = &item, append(added, &item)
		}
	}
	slices.SortFunc(removed, (*ItemInfo).compare)
	slices.SortFunc(added, (*ItemInfo).compare)
	next, rest := make([]*ItemInfo, 0, len(m.items)), m.ordered
	copyUpTo := func(item *ItemInfo) {
		i, _ := slices.BinarySearchFunc(rest, item, (*ItemInfo).compare)
		next, rest = append(next, rest[:i]...), rest[i:]
	}
	for len(removed) > 0 || len(added) > 0 {
		if len(added) == 0 || len(removed) > 0 && removed[0].compare(added[0]) <= 0 {
			copyUpTo(removed[0])
			rest, removed = rest[1:], removed[1:]
		} else {
			copyUpTo(added[0])
			next, added = append(next, added[0]), added[1:]
		}
	}
	m.ordered, m.changed = append(next, rest...), map[string]bool{}
	return m.ordered
}

// A snapshot takes time in proportion to the number of items, and so does its consumer. A watch therefore waits for
// reportDelayPerItem between two reports of a queue, if it has at least minDelayedItems.
const (
	reportDelayPerItem = 4 * time.Microsecond
	minDelayedItems    = 1000
)

// reportDelay returns the minimum time between two reports of the queue.
func (m *queueModel) reportDelay() time.Duration {
	if m.summary != nil {
		return summaryReportDelay
	}
	if len(m.stored) < minDelayedItems {
		return 0
	}
	return time.Duration(len(m.stored)) * reportDelayPerItem
}

func (m *queueModel) snapshot(name string) Object {
	if m.summary != nil {
		return m.summarySnapshot(name)
	}
	o := Object{Kind: KindQueue, Name: name}
	ordered := m.inOrder()
	var claimed []*ItemInfo
	for id := range m.claims {
		if item := m.items[id]; item != nil {
			claimed = append(claimed, item)
		}
	}
	slices.SortFunc(claimed, (*ItemInfo).compare)
	for _, item := range claimed {
		o.Entries = append(o.Entries, m.claims[item.ID].Entries()[0])
	}
	o.Holding = len(o.Entries)
	o.Entries = append(o.Entries, m.idleWorkers.Entries()...)
	pause := m.paused(o.Entries)
	if len(ordered) > 0 || len(o.Entries) > 0 || pause != nil {
		o.State = QueueState{Items: slices.Clip(ordered), Pause: pause}
	}
	return o
}

// paused returns the current pause, including the workers that ignore it, or nil.
func (m *queueModel) paused(workers []Entry) *QueuePause {
	stored := m.pause.Latest()
	if stored == nil || stored.expired(time.Now()) {
		return nil
	}
	pause := *stored
	for _, worker := range workers {
		if !worker.pausable {
			pause.IgnoredBy = append(pause.IgnoredBy, worker.Owner)
		}
	}
	return &pause
}

func (m *queueModel) empty() bool {
	return m.summary == nil && len(m.stored) == 0 && len(m.claims) == 0 && m.idleWorkers.Len() == 0 && m.pause.Empty()
}
