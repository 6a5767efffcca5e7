package recipes

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// If the first locks of a Multi are free, one commit creates all of their entries. The locks are then acquired in order as usual,
// and each finds its entry ready. A caller that waited for one lock while it has an entry in a later one could deadlock, so
// those entries are removed before any wait.

// minMultiBatch is the number of locks from which a read and one commit cost less than a commit for each.
const minMultiBatch = 4

// A multiBatch creates the entries for one attempt of a Multi. It is safe for concurrent use.
type multiBatch struct {
	mu    sync.Mutex
	locks []*lockable   // those that may be part of a later batch, in order
	ready []*queueEntry // for the next locks, in order
	since time.Time     // when ready was requested
}

// batchableLocks returns the longest prefix of a Multi's locks whose entries can share commits.
func batchableLocks(names []string, lockers map[string]Locker[*Hold]) (locks []*lockable) {
	seen := map[driver.Queue]bool{}
	for _, name := range names {
		m, ok := lockers[name].(*Mutex)
		if !ok || m.build != 0 || m.mark != "" || m.local.retains() || seen[m.queue] || len(locks) > 0 && m.slot() != locks[0].slot() {
			break
		}
		locks, seen[m.queue] = append(locks, &m.lockable), true
	}
	return locks
}

// entryFor returns the entry for an acquisition, or nil if it must join its queue alone. c may be nil.
func (c *multiCall) entryFor(ctx context.Context, a *acquisition) (*queueEntry, error) {
	if c == nil {
		return nil, nil
	}
	b := &c.batch
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.ready) == 0 && len(b.locks) >= minMultiBatch && b.locks[0] == a.lock {
		next := b.locks[:min(len(b.locks), batch.MaxEntries)]
		b.locks, b.since = b.locks[len(next):], time.Now()
		var err error
		b.ready, err = enterFree(ctx, next, b.since)
		if err != nil {
			return nil, err
		}
	}
	if len(b.ready) == 0 || b.ready[0].lock != a.lock {
		return nil, nil
	}
	qe := b.ready[0]
	b.ready, a.since = b.ready[1:], b.since
	if a.waits {
		qe.joined = b.since
	}
	return qe, nil
}

// abandon removes the entries that no acquisition has taken, and prevents further batches.
func (b *multiBatch) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, qe := range b.ready {
		qe.leave()
	}
	b.locks, b.ready = nil, nil
}

// enterFree creates entries for the longest prefix of locks that appear to be free. Only the last entry can have a predecessor. If
// a request fails, the acquisition of the affected lock repeats it alone, and reports any error.
func enterFree(ctx context.Context, locks []*lockable, since time.Time) ([]*queueEntry, error) {
	first := locks[0]
	s, err := first.slot().session(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", first.describe(), err)
	}
	defer s.done()
	if locks = s.batcher.freePrefix(ctx, locks); len(locks) < minMultiBatch {
		return nil, nil
	}
	s.client.pendingJoins.Add(1)
	defer s.client.pendingJoins.Add(-1)
	slot, ok := s.entering.Acquire(ctx, s.ctx.Done(), first.queue)
	if !ok {
		return nil, nil
	}
	entries, replied := s.trackEach(locks), make(chan struct{})
	var errs []error // set before replied is closed
	if !s.client.spawn(func() {
		defer slot.Release()
		defer close(replied)
		errs = s.batcher.createEach(entries, since)
	}) {
		slot.Release()
		return nil, ErrClosed // the entries are forgotten with the session
	}
	select {
	case <-replied:
		return keepUpToFirstWait(entries, errs), nil
	case <-ctx.Done():
		for i, qe := range entries {
			qe.removeOnceCreated(func() error { <-replied; return errs[i] })
		}
		return nil, first.noReplyError(ctx)
	}
}

// freePrefix returns the longest prefix of locks that may be part of a batch, and appear to be neither held nor frozen.
func (b *lockBatcher) freePrefix(ctx context.Context, locks []*lockable) []*lockable {
	var queues []driver.Queue
	for _, l := range locks {
		if !b.accepts(l.queue) || l.knownFreeze(false) != nil {
			break
		}
		queues = append(queues, l.queue)
	}
	if len(queues) < minMultiBatch {
		return nil
	}
	n, err := b.drv.CountEmpty(ctx, queues)
	if err != nil {
		return nil
	}
	return locks[:n]
}

// trackEach returns a tracked entry for each lock, until the session is full or has ended.
func (s *session) trackEach(locks []*lockable) (entries []*queueEntry) {
	for _, l := range locks {
		qe := &queueEntry{lock: l, session: s}
		if s.track(qe) != nil {
			break
		}
		entries = append(entries, qe)
	}
	return entries
}

// createEach is like queueEntry.create for the entries of mutexes.
func (b *lockBatcher) createEach(entries []*queueEntry, since time.Time) []error {
	members, errs := make([]driver.Entry, len(entries)), make([]error, len(entries))
	for i, qe := range entries {
		l := qe.lock
		members[i] = driver.Entry{Queue: l.queue, Value: b.session.withTTL(l.queue, l.mutexMode.meta.encode(since))}
	}
	b.enterAll(members, func(i int, entered batch.Entered) { errs[i] = entries[i].created(entered(b.session.ctx)) })
	return errs
}

// keepUpToFirstWait returns the entries up to the first that has a predecessor, or before the first that was not created. It
// removes the others.
func keepUpToFirstWait(entries []*queueEntry, errs []error) (kept []*queueEntry) {
	free := true
	for i, qe := range entries {
		switch {
		case errs[i] != nil:
			free = false
		case free:
			kept, free = append(kept, qe), qe.predecessor == nil
		default:
			qe.leave()
		}
	}
	return kept
}
