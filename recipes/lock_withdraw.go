package recipes

import "context"

// A withdrawal is the reason that an entry reached the front of its queue, but was not granted. To an observer, such an entry
// would look like a short hold.
type withdrawal uint8

// These values are stored.
const (
	notWithdrawn withdrawal = iota
	withdrawnForFreeze
	withdrawnForBuild
	withdrawnForMember
	withdrawnByCaller // only a detached waiter, which can be anywhere in the queue
)

// reason returns the HoldRecord.Reason for w.
func (w withdrawal) reason() string {
	switch w {
	case withdrawnForFreeze:
		return ReasonFrozen
	case withdrawnForBuild:
		return ReasonSuperseded
	case withdrawnForMember:
		return ReasonOtherMember
	default:
		return ""
	}
}

// Withdrew reports whether the record is that of a waiter that reached the front of the wait queue, but never got
// the lock. Reason then specifies why.
func (r HoldRecord) Withdrew() bool {
	return r.End != EndBroken && (r.Reason == ReasonFrozen || r.Reason == ReasonSuperseded || r.Reason == ReasonOtherMember)
}

func (m entryMeta) withdrawal() withdrawal {
	if m.Withdrawn {
		return withdrawnForFreeze
	}
	return m.Declined
}

func (m *entryMeta) setWithdrawal(why withdrawal) {
	m.Withdrawn = why == withdrawnForFreeze
	if !m.Withdrawn {
		m.Declined = why
	}
}

// withdraw marks an entry that has reached the front of its queue, and then removes it, in the background.
func (qe *queueEntry) withdraw(why withdrawal) {
	s := qe.session
	if !qe.markRemoving() {
		return
	}
	s.client.spawn(func() {
		own := qe.snapshot()
		meta, _ := decodeMeta(own.Value)
		meta.setWithdrawal(why)
		if value, err := meta.encode(); err == nil && !qe.wasGranted() {
			ctx, cancel := context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
			_, _ = s.drv.Update(ctx, own, value) // locking does not depend on it
			cancel()
		}
		_ = qe.remove(false) // no caller waits for the result
	})
}
