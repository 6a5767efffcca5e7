package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A renewal proves that the session is alive, but not that its entries exist. An administrator may have deleted one, or
// the holder may have missed the notice of a break. Before a renewal extends the deadline, the session therefore verifies
// the entries that were granted at least one margin ago. For a younger entry, the new deadline is within one TTL of the
// grant. A short hold thus costs nothing. A leader expects to stay, so it starts sooner. The driver watches a verified entry, so a long hold costs one read.

// renewAndVerify returns the outcome of a renewal that may extend the deadline.
//
// If the verification is slow, a second renewal decides. If that fails, the connection is down, and the old deadline
// stands. If it succeeds, the store renews sessions but does not serve reads, as etcd does during a slow login. That must
// not cost every holder its lock, so the verification continues in the background.
func (s *session) renewAndVerify() renewal {
	r := s.renewOnce()
	if r.err != nil || !s.verifyHolds() {
		return r
	}
	left, _ := s.remaining(time.Now())
	select {
	case <-s.verification:
	case <-s.ctx.Done():
	case <-time.After(min(s.ttl()/retryDivisor, left/4)):
		return s.renewOnce()
	}
	return r
}

// isLongLived reports whether the holds of l are verified from the start.
func (l *lockable) isLongLived() bool { return l.kind == KindElection || l.kind == KindJob }

// watchNewHold lets the driver report the removal of a long-lived entry without waiting for the next renewal. The delay keeps
// that out of rapid handoffs.
func (s *session) watchNewHold(h *Hold) {
	if s.removalSeen == nil || !h.lock.isLongLived() {
		return
	}
	s.client.spawn(func() { // exits when the store has replied or the hold ends
		if retry.Sleep(h.ctx, recordDelay) == nil {
			_ = s.verify([]*queueEntry{h.entry}) // after a failure, the next renewal verifies the entry
		}
	})
}

// onRemovalSeen starts a renewal if another client has removed a held entry. Its verification determines the reason.
func (s *session) onRemovalSeen(own driver.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.entries[own.Queue], func(qe *queueEntry) bool {
		return qe.stored.ID == own.ID && qe.removed == nil && qe.broken == nil && !qe.completing
	}) {
		select {
		case s.removalSeen <- struct{}{}:
		default:
		}
	}
}

// removals returns removalSeen, or nil during a renewal, whose verification may have started before the removal.
func (s *session) removals(renewing bool) <-chan struct{} {
	if renewing {
		return nil
	}
	return s.removalSeen
}

// verifyHolds starts a verification in the background if one is needed. It reports whether one is running.
func (s *session) verifyHolds() bool {
	if s.queues == nil || s.queues.joiner != nil { // the driver's renewals include one
		return false
	}
	if s.verification != nil {
		select {
		case <-s.verification:
		default:
			return true
		}
	}
	entries := s.unverifiedEntries()
	if len(entries) == 0 {
		return false
	}
	done := make(chan struct{})
	s.verification = done
	return s.client.spawn(func() { // exits when the store has replied or the session ends
		defer close(done)
		for batch := range slices.Chunk(entries, driver.MaxBatch) {
			err := s.keepVerifying(batch)
			if errors.Is(err, driver.ErrDenied) && !s.verifyDenied.Swap(true) {
				s.client.warn(s.ctx, slog.LevelWarn, "cannot verify held locks",
					fmt.Errorf("cannot check whether this client still holds its locks: %w", mapError(err)))
			}
		}
	})
}

// unverifiedEntries returns the entries of long holds that the driver does not watch.
func (s *session) unverifiedEntries() (entries []*queueEntry) {
	cutoff := time.Now().Add(-s.margin())
	s.mu.Lock()
	for _, queue := range s.entries {
		for _, qe := range queue {
			if qe.holdCount > 0 && (qe.lock.isLongLived() || !qe.firstGranted.After(cutoff)) && qe.removed == nil && qe.broken == nil {
				entries = append(entries, qe)
			}
		}
	}
	s.mu.Unlock()
	return slices.DeleteFunc(entries, func(qe *queueEntry) bool { return s.queues.verifier.Watches(qe.snapshot()) })
}

// keepVerifying retries as often as a renewal does, until the store has replied or the session ends.
func (s *session) keepVerifying(batch []*queueEntry) error {
	for {
		next := time.Now().Add(retry.Jitter(s.ttl() / retryDivisor))
		if err := s.verify(batch); err == nil || isPermanent(err) || retry.Sleep(s.ctx, time.Until(next)) != nil {
			return err
		}
	}
}

// verify ends the holds of those entries that are gone.
func (s *session) verify(batch []*queueEntry) error {
	if s.ended() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
	defer cancel()
	own := make([]driver.Entry, len(batch))
	for i, qe := range batch {
		own[i] = qe.snapshot()
	}
	gone, err := s.queues.verifier.Verify(ctx, own)
	if err != nil || !slices.Contains(gone, true) {
		return err
	}
	// If the whole session has ended, this makes the holds report that instead.
	brief, stop := context.WithTimeout(s.ctx, s.margin())
	defer stop()
	batch[slices.Index(gone, true)].confirmLoss(brief) //nolint:errcheck // the entries are gone in any case
	for i := range own {
		if gone[i] {
			s.onEntryLost(own[i])
		}
	}
	return nil
}

// onEntryLost ends the hold of an entry that is gone or has lost its joint lease. A waiter finds out at its turn.
func (s *session) onEntryLost(own driver.Entry) {
	s.mu.Lock()
	entries := s.entries[own.Queue]
	i := slices.IndexFunc(entries, func(qe *queueEntry) bool { return qe.stored.ID == own.ID && qe.holdCount > 0 && !qe.completing })
	if i < 0 {
		s.mu.Unlock()
		return
	}
	qe := entries[i]
	if qe.broken == nil { // a notice also has the operator and the reason
		qe.broken = qe.lock.lostError(LostBroken, nil)
	}
	lost, hold := qe.broken, qe.hold
	s.mu.Unlock()
	if hold == nil {
		qe.lock.local.releaseIfRetained(qe)
		return
	}
	grace := time.Duration(0)
	if s.queues.joiner != nil { // if only the lease is gone, the queue's waiters can still wait for the work to stop
		grace = s.margin()
	}
	hold.lose(lost, grace)
}

// An awaitVerifier implements driver.Verifier with one read and one goroutine per entry.
type awaitVerifier struct {
	session *session
	watched sync.Map // has a watchedEntry for each call of Await
}

type watchedEntry struct {
	queue driver.Queue
	id    string
}

func (v *awaitVerifier) Watches(own driver.Entry) bool {
	_, ok := v.watched.Load(watchedEntry{own.Queue, own.ID})
	return ok
}

func (v *awaitVerifier) Verify(ctx context.Context, own []driver.Entry) ([]bool, error) {
	s, gone := v.session, make([]bool, len(own))
	for i, e := range own {
		if v.Watches(e) { // since an earlier attempt
			continue
		}
		current, err := s.queues.surveyor.Read(ctx, e.Queue, e.ID)
		gone[i] = errors.Is(err, driver.ErrGone)
		if gone[i] {
			continue
		}
		if err != nil {
			return nil, err
		}
		key := watchedEntry{e.Queue, e.ID}
		v.watched.Store(key, nil)
		s.client.spawn(func() { // exits when the entry changes or is removed, or the session ends
			defer v.watched.Delete(key)
			_ = s.queues.Await(s.ctx, current) // the next verification reads the entry again
		})
	}
	return gone, nil
}
