package recipes

import (
	"context"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A reader waits for the nearest exclusive entry ahead of it. Readers tag their entries (see lock_survey.go), so that
// other readers need not read them. A tag cannot show that its reader has upgraded, but an upgrade succeeds only for
// the first entry of the queue. A reader therefore reads the untagged entries ahead, and then the first entry.

// sendEnterShared is the enterFunc for a reader. If it cannot determine the predecessor, it returns an unread
// placeholder, which makes the caller read the queue.
func (qe *queueEntry) sendEnterShared(value []byte) (driver.Entry, *driver.Entry, error) {
	s, q := qe.session, qe.lock.queue
	qe.shared = true
	own, entries, err := s.queues.surveyor.EnterTagged(s.ctx, q, value, readerTag)
	if err != nil {
		return own, nil, err
	}
	if i := indexOfID(entries, own.ID); i >= 0 {
		if writer, err := s.lastWriter(s.ctx, q, entries[:i], own.ID); err == nil {
			return own, writer, nil
		}
	}
	return own, &driver.Entry{Queue: q}, nil
}

// findWriter returns an exclusive entry of the queue, or nil if there is none.
func (l *lockable) findWriter(ctx context.Context) (*driver.Entry, error) {
	scope := l.scope()
	scope.First = true // unlike a survey, this read is linearizable, so the survey reflects every earlier release
	first, err := l.client.list(ctx, scope)
	switch {
	case err != nil || len(first) == 0:
		return nil, err
	case !isShared(first[0]):
		return &first[0], nil
	}
	s, err := l.client.session(ctx)
	defer s.done()
	if err != nil {
		return nil, err
	}
	entries, err := s.queues.surveyor.Survey(ctx, l.queue)
	if err != nil {
		return nil, mapError(err)
	}
	writer, err := s.lastWriter(ctx, l.queue, entries, "")
	return writer, mapError(err)
}

// writerAhead returns the nearest exclusive entry ahead of qe, or nil if there is none.
func (qe *queueEntry) writerAhead(ctx context.Context) (*driver.Entry, error) {
	s, q, id := qe.session, qe.lock.queue, qe.snapshot().ID
	entries, err := s.queues.surveyor.Survey(ctx, q)
	if err != nil {
		return nil, err
	}
	i := indexOfID(entries, id)
	if i < 0 {
		return nil, driver.ErrGone
	}
	return s.lastWriter(ctx, q, entries[:i], id)
}

// lastWriter returns the last exclusive entry among those ahead of the entry with the given ID, or nil. An empty ID
// stands for the end of the queue.
//
// It reads backward, because an Upgrade relies on a waiting writer to block the readers behind it. A reader that finds
// that writer gone must then see the upgrade. If an entry ahead is gone or may have been downgraded since the survey, the
// reader's own may have been removed before that, in which case lastWriter returns driver.ErrGone.
func (s *session) lastWriter(ctx context.Context, q driver.Queue, ahead []driver.Surveyed, id string) (*driver.Entry, error) {
	reads, changed := 0, false
	read := func(e driver.Surveyed) (*driver.Entry, error) {
		entry, err := s.readSurveyed(ctx, q, e)
		changed = changed || entry == nil || e.Entry == nil && entry.Version != entry.Revision
		return entry, err
	}
	for i := len(ahead) - 1; i >= 0; i-- {
		e := ahead[i]
		if e.Tag == readerTag && e.Entry == nil {
			continue
		}
		if e.Entry == nil {
			reads++
			if reads > maxSingleReads { // readers of an older version have no tags
				return s.lastListedWriter(ctx, q, id)
			}
		}
		if entry, err := read(e); err != nil || entry != nil && tagOf(*entry) != readerTag && !isShared(*entry) {
			return entry, err
		}
	}
	for _, e := range ahead {
		first, err := read(e)
		if err != nil || first != nil && !isShared(*first) {
			return first, err
		}
		if first != nil {
			break
		}
	}
	if !changed {
		return nil, nil
	}
	return nil, s.checkQueued(ctx, q, id)
}

// checkQueued returns driver.ErrGone if id is not empty and its entry is gone.
func (s *session) checkQueued(ctx context.Context, q driver.Queue, id string) (err error) {
	if id != "" {
		_, err = s.queues.surveyor.Read(ctx, q, id)
	}
	return err
}

// lastListedWriter is like lastWriter, but lists the queue with its values.
func (s *session) lastListedWriter(ctx context.Context, q driver.Queue, id string) (*driver.Entry, error) {
	entries, err := listSurveyor{store: s.client.reader}.Survey(ctx, q)
	if err != nil {
		return nil, err
	}
	if id != "" {
		i := indexOfID(entries, id)
		if i < 0 {
			return nil, driver.ErrGone
		}
		entries = entries[:i]
	}
	if writer, err := s.lastWriter(ctx, q, entries, id); writer != nil || err != nil {
		return writer, err
	}
	return nil, s.checkQueued(ctx, q, id) // a listing is not a snapshot
}
