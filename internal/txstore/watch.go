package txstore

import (
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
)

// reachedInterval is how often Follow reports its progress.
const reachedInterval = time.Second

// Watch implements driver.Store.
func (s *Store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if sess := s.inboxOwner(scope); sess != nil {
		return sess.watchInbox(ctx, scope, sink)
	}
	return s.watch(ctx, scope, sink, nil, func(all fullView) view { return all })
}

// WatchSummarized implements dispatch.Inspector.
func (s *Store) WatchSummarized(ctx context.Context, scope driver.Scope, limit int, sink func(driver.Event)) error {
	return s.watch(ctx, scope, sink, nil, func(all fullView) view { return newSummaryView(all, limit) })
}

// Follow implements driver.Journal. The log is too short for positions, so it always starts at the current state.
// That state omits the items of large work queues; see historyView.
func (s *Store) Follow(ctx context.Context, scope driver.Scope, _ driver.Position, sink func(driver.Event)) error {
	var reachedAt time.Time
	return s.watch(ctx, scope, func(ev driver.Event) {
		if ev.Type == driver.Reset {
			reachedAt = time.Time{}
		}
		sink(ev)
	}, func() {
		if time.Since(reachedAt) >= reachedInterval {
			reachedAt = time.Now()
			sink(driver.Event{Type: driver.Reached})
		}
	}, func(all fullView) view { return historyView{all} })
}

// watch implements Watch if polled is nil. Otherwise it implements Follow, and calls polled whenever sink is up to date.
// After any error it starts again with a snapshot, because a failover may have undone changes.
func (s *Store) watch(ctx context.Context, scope driver.Scope, sink func(driver.Event), polled func(), newView func(fullView) view) error {
	scope.First = false
	var known knownEntries
	if polled != nil {
		known = s.interrupted.take()
		defer s.interrupted.put(known)
		sink = known.track(sink)
	}
	return watchloop.Run(ctx, retry.Backoff{}, isPermanent, sink, func() error {
		w := &watch{store: s, view: newView(fullView{s, scope}), sink: sink, known: known, detours: map[driver.Queue]detour{}}
		return ignoreCursorExpired(w.run(ctx, scope, polled))
	})
}

// A watch reports one snapshot and the changes after it.
type watch struct {
	store   *Store
	view    view
	sink    func(driver.Event)
	known   knownEntries // only for Follow
	detours map[driver.Queue]detour
}

// A detour describes a register for which the sink's state differs from the log's, because the log omitted a value and
// the register had changed again by the time that it was read.
type detour struct {
	reported uint64 // the version that the sink has, or 0
	until    uint64 // changes up to this version are outdated
}

// run reports a snapshot and then its changes. It returns nil or ErrCursorExpired if it needs a new snapshot.
func (w *watch) run(ctx context.Context, scope driver.Scope, polled func()) error {
	defer w.view.close()
	began := time.Now()
	snapshot, dead, err := w.view.snapshot(ctx)
	if err != nil {
		return err
	}
	r := w.store.newReconciler(w.view, append(snapshot.Rows, dead...), began)
	t := w.store.newTail(scope, snapshot.Cursor)
	defer t.close()
	omitted := snapshot.Expired // their entries were removed or omitted, unless they are guarded
	var evicted []Key
	if polled != nil {
		if evicted, err = w.store.evicted(ctx, snapshot.Rows, dead, w.known); err != nil {
			return err
		}
	}
	w.reportSnapshot(scope, snapshot.Rows, evicted)
	for {
		if polled != nil {
			polled()
		}
		if err := r.compareIfDue(ctx); err != nil {
			return err
		}
		batch, err := t.next(ctx)
		if err != nil || !r.apply(batch.Changes) {
			return err
		}
		now := time.Now()
		changes, err := w.view.update(ctx, batch.Changes)
		if err != nil {
			return err
		}
		for _, change := range changes {
			if err := w.apply(ctx, change, now.Add(-max(0, change.Age))); err != nil {
				return err
			}
		}
		w.view.report(w.sink)
		if slices.ContainsFunc(t.unreaped, func(id string) bool { return !slices.Contains(omitted, id) }) {
			if omitted = t.unreaped; w.omit(ctx, omitted) != nil {
				return nil // a new snapshot omits them too
			}
		}
	}
}

func (w *watch) reportSnapshot(scope driver.Scope, rows []Row, evicted []Key) {
	w.sink(driver.Event{Type: driver.Reset})
	for _, row := range rows {
		w.sink(driver.Event{Type: driver.Put, Entry: row.entry()})
	}
	w.view.report(w.sink)
	for _, key := range evicted {
		if scope.Has(key.Queue) {
			w.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: key.Queue, ID: key.ID}, SessionOver: true})
		}
	}
	w.sink(driver.Event{Type: driver.Synced})
}

// omit reports the entries of expired sessions as removed, for a client that may not remove them.
func (w *watch) omit(ctx context.Context, expired []string) error {
	snapshot, err := w.view.reread(ctx)
	for _, row := range slices.Backward(snapshot.Rows) { // waiters first, so that none of them seems to be granted
		if slices.Contains(expired, row.Session) {
			w.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: row.Queue, ID: row.ID}, SessionOver: true})
		}
	}
	return err
}

// apply reports a change that was made at the given time.
func (w *watch) apply(ctx context.Context, change Change, at time.Time) error {
	switch {
	case change.Queue.IsRegister():
		return w.applyWrite(ctx, change, at)
	case change.Kind == Put:
		w.sink(driver.Event{Type: driver.Put, Entry: change.entry(), At: at})
	default:
		removed := driver.Entry{Queue: change.Queue, ID: change.ID}
		w.sink(driver.Event{Type: driver.Delete, Entry: removed, At: at, SessionOver: change.Kind == Expire})
	}
	return nil
}

// applyWrite reports a change of a register. It reports the new entry before it deletes the old one, so that the register
// never seems empty in between.
func (w *watch) applyWrite(ctx context.Context, change Change, at time.Time) (err error) {
	q, replaced := change.Queue, change.Replaces
	if d, ok := w.detours[q]; ok {
		if change.Version < d.until {
			return nil
		}
		delete(w.detours, q)
		if change.Kind == Put && change.Version == d.until {
			return nil
		}
		replaced = d.reported
	}
	if change.Kind == Put {
		entry := change.entry()
		if change.Value == nil {
			if entry, err = w.store.get(ctx, q); err != nil {
				return err
			}
		}
		switch {
		case entry.ID == "": // the log has the deletion
			w.detours[q] = detour{reported: replaced}
			return nil
		case entry.Version != change.Version:
			w.detours[q] = detour{reported: entry.Version, until: entry.Version}
		}
		w.sink(driver.Event{Type: driver.Put, Entry: entry, At: at})
	}
	if replaced != 0 {
		w.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q, ID: registerID(replaced)}, At: at})
	}
	return nil
}
