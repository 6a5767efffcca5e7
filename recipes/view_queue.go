package recipes

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A queueModel models a work queue: its items without their values, the claims, the idle workers and the pause.
type queueModel struct {
	stored      map[string]*registerCell[*ItemInfo] // by item ID, without workers
	claims      map[string]*entryList               // by item ID
	idleWorkers entryList
	pause       registerCell[*QueuePause]

	// The items combined with their workers, by ID and in delivery order. If shared is set, a snapshot refers to
	// ordered, so it must be copied before it is modified.
	items   map[string]*ItemInfo
	ordered []*ItemInfo
	shared  bool
}

func newQueueModel() *queueModel {
	return &queueModel{stored: map[string]*registerCell[*ItemInfo]{}, claims: map[string]*entryList{}, items: map[string]*ItemInfo{}}
}

func (m *queueModel) put(e driver.Entry, id string) {
	switch {
	case e.Queue.Space == driver.SpaceTurn:
		m.idleWorkers.put(internEntry(e))
		return
	case isPause(e.Queue):
		m.pause.put(e, readPause(e))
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
	m.reindex(id)
}

// putItem adds or updates an item that the caller has already decoded.
func (m *queueModel) putItem(e driver.Entry, id string, rec *itemRecord) {
	c := m.stored[id]
	if c == nil {
		c = &registerCell[*ItemInfo]{}
		m.stored[id] = c
	}
	c.put(e, rec.info(id))
	m.reindex(id)
}

func (m *queueModel) remove(q driver.Queue, part, id string) {
	switch {
	case q.Space == driver.SpaceTurn:
		m.idleWorkers.remove(id)
		return
	case isPause(q):
		m.pause.remove(id)
		return
	case q.Space == driver.SpaceClaim:
		removeFrom(m.claims, part, id)
	default:
		if c := m.stored[part]; c != nil {
			if c.remove(id); c.empty() {
				delete(m.stored, part)
			}
		}
	}
	m.reindex(part)
}

// reindex rebuilds an item from its record and its claim, and moves it to its position in ordered.
func (m *queueModel) reindex(id string) {
	if m.shared {
		m.ordered, m.shared = slices.Clone(m.ordered), false
	}
	if old := m.items[id]; old != nil {
		i, _ := slices.BinarySearchFunc(m.ordered, old, (*ItemInfo).compare)
		m.ordered = slices.Delete(m.ordered, i, i+1)
		delete(m.items, id)
	}
	stored := m.stored[id]
	if stored == nil {
		return
	}
	item := *stored.latest()
	if claims := m.claims[id]; claims != nil {
		item.setWorker(claims.entries[0])
	}
	i, _ := slices.BinarySearchFunc(m.ordered, &item, (*ItemInfo).compare)
	m.ordered = slices.Insert(m.ordered, i, &item)
	m.items[id] = &item
}

func (m *queueModel) snapshot(name string) Object {
	o := Object{Kind: KindQueue, Name: name}
	for _, item := range m.ordered {
		if item.Worker != nil {
			o.Entries = append(o.Entries, m.claims[item.ID].entries[0])
		}
	}
	o.Holding = len(o.Entries)
	o.Entries = append(o.Entries, m.idleWorkers.entries...)
	pause := m.paused(o.Entries)
	if len(m.ordered) > 0 || len(o.Entries) > 0 || pause != nil {
		m.shared = true
		o.State = QueueState{Items: m.ordered[:len(m.ordered):len(m.ordered)], Pause: pause}
	}
	return o
}

// paused returns the current pause, including the workers that ignore it, or nil.
func (m *queueModel) paused(workers []Entry) *QueuePause {
	stored := m.pause.latest()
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
	return len(m.stored) == 0 && len(m.claims) == 0 && len(m.idleWorkers.entries) == 0 && m.pause.empty()
}
