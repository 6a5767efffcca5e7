package recipes

import (
	"slices"
	"time"
)

// An entry does not show whether its owner had to wait, so a holder without a time of acquisition has usually just found
// the lock free. Only an observer that has seen the entry wait can tell that the time is missing; see lock_acquired.go.

// minObservedWait is how long a watch must have seen an entry wait before it expects a time of acquisition. It exceeds
// minRecordedWait, because the watch can receive the handoff late.
const minObservedWait = 3 * time.Second

// noteWaiters records when the watch first saw each waiter. It must precede the update of m.holders, because an entry that
// has held the lock records nothing if it appears to acquire it again.
func (m *lockModel) noteWaiters(waiters []Entry, now time.Time) {
	for _, e := range slices.Backward(waiters) { // new entries are last
		_, known := m.waitingSince[e.ID]
		if known || len(m.holders) > 0 && e.Token <= m.holders[len(m.holders)-1].token {
			return
		}
		if m.waitingSince == nil {
			m.waitingSince = map[string]time.Time{}
		}
		m.waitingSince[e.ID] = now
	}
}

// endWait reports whether a new holder was seen to wait for so long that it must record the acquisition. granted is zero
// if the handoff was not observed.
func (m *lockModel) endWait(e Entry, granted time.Time) bool {
	since, waited := m.waitingSince[e.ID]
	delete(m.waitingSince, e.ID)
	return waited && granted.Sub(since) >= minObservedWait
}

// isUnconfirmed reports whether the owner of e would record a long wait, and has recorded none.
func (e Entry) isUnconfirmed() bool {
	return e.confirms && !e.plain && e.acquired.Equal(e.Since) && !e.IsDetached() && !e.admission.Granted
}

// Unstarted returns an entry whose turn has come, but whose owner is not known to have acquired the lock. Every handoff
// passes through that state for a moment. If it lasts, the owner is dead, or has not been notified.
//
// An object from [Client.Watch] reports any waiter that the watch saw wait for at least 3 seconds, unless it uses
// MinHold, Retain or a version before v0.3.0. Otherwise, only a waiter of the lock API, and one on a SQL database or Redis
// that has not joined the lock's lease, is recognizable. Other programs are never reported.
func (o Object) Unstarted() (_ Entry, ok bool) {
	if len(o.Entries) == 0 || o.Kind.Family() != KindLock {
		return Entry{}, false
	}
	if first := o.Entries[0]; first.IsDetachedWaiter() && first.frozen == nil || first.pending && o.Holding == 0 {
		return first, !first.IsLegacy()
	}
	if o.unstarted == "" {
		return Entry{}, false
	}
	i := slices.IndexFunc(o.Entries, func(e Entry) bool { return e.ID == o.unstarted })
	if i < 0 { // the caller has changed Entries
		return Entry{}, false
	}
	return o.Entries[i], true
}
