package recipes

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// A lockModel models a lock: its wait queue, plus the limit of a semaphore or the state of a job.
type lockModel struct {
	queueOnly  bool // treat all entries as the wait queue, whatever their space
	keepSource bool // keep each entry's driver.Entry
	queue      entryList
	limit      mirror.Register[State]
	job        mirror.Register[State]
	control    mirror.Register[json.RawMessage] // of a job
	waits      *waitList                        // allocated on demand, because most locks never have one

	holders []holderTime // one per holder, in order
	freedAt time.Time    // when the lock was seen to become free; zero while it is held

	waitingSince map[string]time.Time // by entry ID, when a watch first saw each waiter; see view_unstarted.go
}

// A holderTime records when an entry became a holder.
type holderTime struct {
	token   uint64    // identifies the entry
	granted time.Time // zero if the grant was not observed
	waited  bool      // the owner must record the acquisition; see endWait
}

func (m *lockModel) put(e driver.Entry, _ string) {
	switch {
	case m.queueOnly:
		m.queue.Put(m.read(e))
	case e.Queue.Space == driver.SpaceLimit:
		m.limit.Put(e, readSemaphoreState(e))
	case e.Queue.Space == driver.SpaceJob:
		m.job.Put(e, readJobState(e))
	case e.Queue.Space == driver.SpaceJobControl:
		control, _, _ := readStored[json.RawMessage](e)
		m.control.Put(e, compactJSON(control))
	case e.Queue.Space == driver.SpaceWait:
		if w, ok := readWaitRecord(e); ok {
			if m.waits == nil {
				m.waits = &waitList{}
			}
			m.waits.Put(w)
		}
	default:
		m.queue.Put(m.read(e))
	}
}

func (m *lockModel) read(e driver.Entry) Entry {
	if !m.keepSource {
		return internEntry(e)
	}
	entry := readEntry(e)
	entry.source = &source{e}
	return entry
}

func (m *lockModel) remove(q driver.Queue, _ string, id string) {
	switch {
	case m.queueOnly:
		m.queue.Remove(id)
	case q.Space == driver.SpaceLimit:
		m.limit.Remove(id)
	case q.Space == driver.SpaceJob:
		m.job.Remove(id)
	case q.Space == driver.SpaceJobControl:
		m.control.Remove(id)
	case q.Space == driver.SpaceWait:
		if m.waits != nil {
			m.waits.Remove(id)
		}
	default:
		m.queue.Remove(id)
		delete(m.waitingSince, id)
	}
}

// updateHolders recomputes the holders, and records now as the grant time of any new ones.
func (m *lockModel) updateHolders(now time.Time) {
	holders := m.queue.Entries()[:countHolders(m.queue.Entries())]
	if !m.queueOnly {
		m.noteWaiters(m.queue.Entries()[len(holders):], time.Now())
	}
	same := 0
	for same < min(len(m.holders), len(holders)) && m.holders[same].token == holders[same].Token {
		same++
	}
	before := slices.Clone(m.holders[same:])
	m.holders = m.holders[:same]
	for _, e := range holders[same:] {
		for len(before) > 0 && before[0].token < e.Token {
			before = before[1:]
		}
		t := holderTime{e.Token, now, m.endWait(e, now)}
		if len(before) > 0 && before[0].token == e.Token {
			t = before[0]
		}
		m.holders = append(m.holders, t)
	}
	if len(holders) > 0 {
		m.freedAt = time.Time{}
	} else if m.freedAt.IsZero() {
		m.freedAt = now
	}
}

// inherit copies the observed times from the model that m replaces after a resync. updateHolders then keeps those
// of the entries that still hold the lock.
func (m *lockModel) inherit(earlier model) {
	if lock, ok := earlier.(*lockModel); ok {
		m.holders, m.freedAt = lock.holders, lock.freedAt
	}
}

func (m *lockModel) snapshot(name string) Object {
	o := Object{Name: name, Entries: m.queue.Share(), HeldSince: m.freedAt, State: m.limit.Latest()}
	o.Kind, o.Holding = m.kind(), countHolders(o.Entries)
	if o.Holding > 0 {
		o.HoldingSince = make([]time.Time, o.Holding)
	}
	for i := range o.HoldingSince {
		if i < len(m.holders) {
			o.HoldingSince[i] = m.holders[i].granted
			if m.holders[i].waited && o.unstarted == "" && o.Entries[i].isUnconfirmed() {
				o.unstarted = o.Entries[i].ID
			}
		}
		if o.HoldingSince[i].IsZero() {
			o.HoldingSince[i] = o.Entries[i].acquired
		}
	}
	if job, ok := m.job.Latest().(JobState); ok && (o.Kind == KindJob || o.State == nil) {
		job.Control = m.control.Latest()
		o.State = job
	}
	if m.waits != nil {
		o.addWaits(m.waits.Entries())
	}
	if o.Holding > 0 {
		o.HeldSince = o.HoldingSince[0]
	}
	return o
}

func (m *lockModel) empty() bool {
	return m.queue.Len() == 0 && m.limit.Empty() && m.job.Empty() && m.control.Empty() && (m.waits == nil || m.waits.Len() == 0)
}

// kind returns the kind of the first entry, if that is a valid kind of lock. Without entries, it derives the kind
// from the stored state.
func (m *lockModel) kind() Kind {
	switch {
	case m.queue.Len() > 0:
		if kind := m.queue.Entries()[0].Kind; kind.valid() && kind.Family() == KindLock {
			return kind
		}
	case !m.job.Empty():
		return KindJob
	case !m.limit.Empty():
		return KindSemaphore
	}
	return KindLock
}

// countHolders returns the number of entries at the head of a wait queue that hold the lock.
func countHolders(queue []Entry) int {
	if len(queue) > 0 && queue[0].Permits > 0 {
		return countJoined(queue[:max(1, admitted(queue))])
	}
	return countJoined(queue[:countSharedHolders(queue)])
}

func (e Entry) isShared() bool { return e.Shared }

// countJoined returns the number of compatible entries up to the last one that has joined the lock's lease. They can
// join in any order, and nothing excludes those ahead of a member.
func countJoined(entries []Entry) int {
	n := len(entries)
	for n > 0 && entries[n-1].pending {
		n--
	}
	return n
}

// countSharedHolders is countHolders for a lock without permits. The first entry holds the lock. If it is shared,
// so do the shared entries directly behind it.
func countSharedHolders[T interface{ isShared() bool }](queue []T) int {
	n := min(1, len(queue))
	for n > 0 && n < len(queue) && queue[n-1].isShared() && queue[n].isShared() {
		n++
	}
	return n
}
