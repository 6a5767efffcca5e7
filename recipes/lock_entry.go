package recipes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// This file contains the accessors for the state that a session shares with its queue entries. All of that state is
// guarded by session.mu.

// maxSessionEntries limits the entries of a session. A store removes them all in one step when the session ends,
// and etcd serves no other write in the meantime.
const maxSessionEntries = 200_000

// track registers qe with the session, before the request that creates the entry is sent. It fails if the session
// has ended or is full.
func (s *session) track(qe *queueEntry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkRoomLocked(qe.lock); err != nil {
		return err
	}
	if qe.lock.queue.Space == driver.SpaceLock {
		if b := s.client.bridge; b != nil && s.lockCount >= b.maxEntries {
			return fmt.Errorf("%s: %w: it has %d holds and waits; release locks, or raise the TTL or LeaseOptions.MaxHolds",
				qe.lock.describe(), ErrSessionFull, s.lockCount)
		}
		s.lockCount++
	}
	s.entries[qe.lock.queue] = append(s.entries[qe.lock.queue], qe)
	s.entryCount++
	s.reportUsageLocked()
	return nil
}

// checkRoom returns the error of track for an entry of l, if the session has ended or is full.
func (s *session) checkRoom(l *lockable) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkRoomLocked(l)
}

func (s *session) checkRoomLocked(l *lockable) error {
	if s.lost != nil {
		return l.annotate(s.lossErrorLocked(l.name))
	}
	if s.entryCount >= maxSessionEntries {
		return fmt.Errorf("%s: %w: it has %d holds and waits; release locks, or spread them over more clients",
			l.describe(), ErrSessionFull, s.entryCount)
	}
	return nil
}

// adopt is like track, for a claim that the store has already created. It fails only if the session has ended.
func (s *session) adopt(qe *queueEntry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := qe.lossErrorLocked(); err != nil {
		return err
	}
	s.entries[qe.lock.queue] = append(s.entries[qe.lock.queue], qe)
	s.entryCount++
	s.reportUsageLocked()
	return nil
}

// confirm records the entry that the store returned for qe, and applies any break notice that arrived first.
func (s *session) confirm(qe *queueEntry, entry driver.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	qe.stored = entry
	for _, n := range s.inbox.notices {
		if n.Kind == noticeBreak && n.targets(entry) {
			qe.broken = n.lostError()
		}
	}
}

// pendingRemovals returns a channel for each entry of q that the session is currently removing. Each channel is
// closed when its entry is gone.
func (s *session) pendingRemovals(q driver.Queue) (removals []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, qe := range s.entries[q] {
		if qe.removed != nil {
			removals = append(removals, qe.removed)
		}
	}
	return removals
}

// entriesIn returns the number of entries that the session has or may have in q.
func (s *session) entriesIn(q driver.Queue) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries[q])
}

// owns reports whether s, which may be nil, keeps track of a listed entry, or may be about to.
func (s *session) owns(e driver.Entry) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.entries[e.Queue], func(qe *queueEntry) bool { return qe.stored.ID == e.ID || qe.stored.ID == "" })
}

// awaitRemovals waits for the result of pendingRemovals, or until ctx is done.
func awaitRemovals(ctx context.Context, removals []chan struct{}) {
	for _, gone := range removals {
		select {
		case <-gone:
		case <-ctx.Done():
		}
	}
}

// untrack unregisters qe once its entry is gone, and ends its turn in the local queue.
func (s *session) untrack(qe *queueEntry) {
	s.mu.Lock()
	queue := qe.lock.queue
	if i := slices.Index(s.entries[queue], qe); i >= 0 {
		s.entries[queue] = slices.Delete(s.entries[queue], i, i+1)
		s.entryCount--
		if queue.Space == driver.SpaceLock {
			s.lockCount--
		}
		if qe.removed != nil {
			close(qe.removed)
		}
	}
	if len(s.entries[queue]) == 0 {
		delete(s.entries, queue)
	}
	s.mu.Unlock()
	qe.lock.local.vacate(qe)
}

// snapshot returns the entry as the store last confirmed it.
func (qe *queueEntry) snapshot() driver.Entry {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	return qe.stored
}

// beginCompleting is like snapshot, for a request other than Leave that removes the entry. Its removal then doesn't count as a loss.
func (qe *queueEntry) beginCompleting() driver.Entry {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	qe.completing = true
	return qe.stored
}

// lossError returns the reason that the entry was lost, or nil.
func (qe *queueEntry) lossError() error {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	return qe.lossErrorLocked()
}

// lossErrorLocked is like lossError, but the caller must hold session.mu.
func (qe *queueEntry) lossErrorLocked() error {
	if qe.broken != nil {
		return qe.broken
	}
	return qe.lock.annotate(qe.session.lossErrorLocked(qe.lock.name))
}

// setWake arranges for cancel to be called when the entry is broken.
func (qe *queueEntry) setWake(cancel context.CancelFunc) {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	qe.wake = cancel
	if qe.broken != nil {
		cancel()
	}
}

// markBrokenLocked records a break, and interrupts a wait for the lock or for MinHold. The caller must hold session.mu.
func (qe *queueEntry) markBrokenLocked(lost *LostError) {
	qe.broken = lost
	if qe.wake != nil {
		qe.wake()
	}
}

// markRemoving records that the entry is about to be removed. It returns false if the removal has already started
// or the entry is gone.
func (qe *queueEntry) markRemoving() bool {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	if qe.removed != nil || !slices.Contains(qe.session.entries[qe.lock.queue], qe) {
		return false
	}
	qe.removed = make(chan struct{})
	return true
}

// prepareRemoval calls the entry's beforeRemove function, if it has one.
func (qe *queueEntry) prepareRemoval(ctx context.Context) error {
	qe.session.mu.Lock()
	prepare := qe.beforeRemove
	qe.session.mu.Unlock()
	if prepare == nil {
		return nil
	}
	return prepare(ctx)
}

// stale reports whether a previously granted entry is unsafe to reuse. That is the case if it is lost, or if the
// machine may have been suspended past the deadline and no renewal has succeeded since.
func (qe *queueEntry) stale() bool {
	if !qe.wasGranted() {
		return false
	}
	wallExpired := qe.session.checkDeadline(time.Now())
	return wallExpired || qe.lossError() != nil
}

// wasGranted reports whether the entry has had a hold, which implies that it has no predecessor.
func (qe *queueEntry) wasGranted() bool {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	return qe.holdCount > 0
}

// reclaim detaches the entry from h so that it can be granted again. It returns false if the entry cannot be
// reused.
func (qe *queueEntry) reclaim(h *Hold) bool {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	if qe.noReuse || qe.holdCount >= tokenCount(qe.stored) || qe.lossErrorLocked() != nil || qe.session.predatesFailover(qe.stored) {
		return false
	}
	qe.hold = nil
	if h.maxHoldTimer != nil {
		h.maxHoldTimer.Stop()
	}
	return true
}

// disableReuse makes the current hold the entry's last.
func (qe *queueEntry) disableReuse() {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	qe.noReuse = true
}
