package etcd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Each call to Await creates a watch and reads once, and the waiter reads again when the watch fires. That is fine for
// long waits, but it dominates the cost when sessions contend for one lock continuously. Such sessions instead keep
// watches on deletions open, for as long as they keep returning to the queue.
//
// A waiter with few entries ahead of it watches all deletions in the queue. The watch reports the deletions of those
// entries and of the waiter's own entry in order, so no read is needed. The cost is that every session receives every
// deletion.
//
// A waiter further back watches only the deletions of its predecessor's session, which under continuous contention is
// usually the same session each time. Only one session then receives each deletion. It learns that it is first from a
// notification (see successor.go) or from a read.

const (
	// contentionWindow is how long a session counts as contending for a queue after it waited and became first. It is
	// also how long an unused removal watch stays open.
	contentionWindow = 500 * time.Millisecond
	// maxAheadToWatchAll is the maximum number of entries ahead of a waiter that watches all deletions.
	maxAheadToWatchAll = 3
	// maxRemovals is how many deletions a removal watch remembers. A waiter that entered before the oldest of them
	// reads the queue.
	maxRemovals = 512
)

// removalWatches holds a session's removal watches by key prefix. Each queue that the session is contending for has one
// under the queue's prefix. That watch marks the queue as contended even if it is never started.
type removalWatches struct {
	mu       sync.Mutex
	byPrefix map[string]*removalWatch
}

// A removalWatch records the deletions from a queue: either all of them, or those of one session's entries.
type removalWatch struct {
	prefix string
	ctx    context.Context // canceled when the watch ends
	stop   context.CancelFunc

	// Guarded by removalWatches.mu.
	started bool        // false until the first waiter uses the watch
	users   int         // current number of waiters
	expiry  *time.Timer // drops the watch after it has been idle for contentionWindow

	ready chan struct{} // closed when etcd has created the watch and since is set

	mu      sync.Mutex
	since   int64            // all deletions after this revision are known
	removed map[string]int64 // deletion revision by key
	order   []string         // the keys of removed, oldest first
	changed chan struct{}    // closed and replaced after each batch of deletions
}

// Advance implements driver.Advancer. It ignores updates of a detachable entry, because each renewal is one.
func (s *session) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	h, prefix := own.Handle.(*handle), s.store.prefix(own.Queue)
	waiter := s.waiters.add(h.key)
	defer s.waiters.remove(h.key)
	if h.knowsAhead && len(h.ahead) <= maxAheadToWatchAll {
		first, err := s.awaitAll(ctx, prefix, own)
		if first || err != nil {
			return nil, err
		}
	}
	if !h.knowsAhead {
		h.awaited.Store(ahead.Handle.(*handle))
	}
	gone, err := s.awaitOne(ctx, prefix, own, ahead, waiter.notified)
	if !gone && err == nil {
		err = s.await(ctx, ahead, isDetachable(ahead))
	}
	if errors.Is(err, errWatchMoved) {
		return s.Ahead(ctx, own)
	}
	if err != nil {
		return nil, err
	}
	overlap.Start(ctx)
	next, err := s.aheadAfterWait(ctx, own, waiter)
	if err == nil && next == nil {
		s.markContended(prefix)
	}
	return next, err
}

// aheadAfterWait is Ahead, optimized for an entry that is probably first. If the entry is not first, it costs two
// reads, but those do not delay a handoff.
func (s *session) aheadAfterWait(ctx context.Context, own driver.Entry, w *waiter) (*driver.Entry, error) {
	first, err := s.notifiedFirst(ctx, own, w)
	if !first && err == nil {
		first, err = s.readFirst(ctx, own)
	}
	if first || err != nil {
		return nil, err
	}
	return s.Ahead(ctx, own)
}

// awaitAll waits on the watch of all deletions, and reports whether own is first. A false result is inconclusive: there
// is no such watch, the watch ended, or the wait exceeded contentionWindow.
func (s *session) awaitAll(ctx context.Context, prefix string, own driver.Entry) (first bool, err error) {
	w, err := s.acquireRemovals(ctx, prefix, prefix)
	if w == nil || err != nil {
		return false, err
	}
	defer s.releaseRemovals(w)
	ahead, asOf, ok, err := s.aheadSince(ctx, w, own)
	if !ok || err != nil {
		return false, err
	}
	return s.awaitRemovals(ctx, w, own.Handle.(*handle), ahead, asOf, nil)
}

// awaitOne waits on the watch of the deletions of ahead's session, and reports whether ahead was removed or changed. As
// with awaitAll, a false result is inconclusive.
func (s *session) awaitOne(ctx context.Context, prefix string, own, ahead driver.Entry, notified <-chan struct{}) (gone bool, err error) {
	lease, _, ours := strings.Cut(ahead.ID, "-")
	if !ours {
		return false, nil
	}
	w, err := s.acquireRemovals(ctx, prefix, prefix+lease+"-")
	if w == nil || err != nil {
		return false, err
	}
	defer s.releaseRemovals(w)
	h := own.Handle.(*handle)
	asOf := h.created        // if ahead was read, it existed at this revision
	if ahead.Revision == 0 { // ahead came from the tail, which may record when it was created
		asOf = ahead.Handle.(*handle).created
	}
	if since := w.knownSince(); since > asOf {
		same, err := s.unchanged(ctx, ahead, since, isDetachable(ahead))
		if !same || err != nil {
			return err == nil, err
		}
		asOf = since
	}
	return s.awaitRemovals(ctx, w, h, []string{ahead.Handle.(*handle).key}, asOf, notified)
}

// awaitRemovals waits until all keys, which existed at revision asOf or later, are deleted, or until notified is
// closed. It returns false if the watch does not reach back to asOf, ends, or takes longer than contentionWindow.
func (s *session) awaitRemovals(ctx context.Context, w *removalWatch, own *handle, keys []string, asOf int64, notified <-chan struct{}) (gone bool, err error) {
	timeout := time.NewTimer(s.store.contentionWindow)
	defer timeout.Stop()
	for {
		w.mu.Lock()
		changed := w.changed
		known := w.since <= asOf
		removed := w.removed[own.key] > own.created
		keys = slices.DeleteFunc(keys, func(key string) bool { return w.removed[key] > asOf })
		w.mu.Unlock()
		switch {
		case !known:
			return false, nil
		case removed:
			return false, s.missingError(ctx)
		case len(keys) == 0:
			return true, nil
		}
		select {
		case <-changed:
		case <-notified:
			return true, nil
		case <-w.ctx.Done():
			return false, nil
		case <-timeout.C:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// aheadSince returns the keys ahead of own as of a revision that w covers. ok is false if the queue is too long to
// read.
func (s *session) aheadSince(ctx context.Context, w *removalWatch, own driver.Entry) (ahead []string, asOf int64, ok bool, err error) {
	h := own.Handle.(*handle)
	since := w.knownSince()
	if since <= h.created {
		return slices.Clone(h.ahead), h.created, true, nil
	}
	resp, err := s.store.read(ctx, since, w.prefix, clientv3.WithPrefix(), clientv3.WithLimit(readLimit))
	if err != nil || resp.More {
		return nil, 0, false, err
	}
	found := false
	for _, kv := range resp.Kvs {
		found = found || string(kv.Key) == h.key
		if _, ours := s.store.entry(kv, own.Queue); ours && kv.CreateRevision < h.created {
			ahead = append(ahead, string(kv.Key))
		}
	}
	if !found {
		return nil, 0, false, s.missingError(ctx)
	}
	return ahead, resp.Header.Revision, true, nil
}

// markContended records that the session waited in a queue and became first.
func (s *session) markContended(prefix string) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	if w := s.removalWatchLocked(prefix); !w.started { // releaseRemovals resets the timer of a started watch
		w.expiry.Reset(s.store.contentionWindow)
	}
}

// isContended reports whether the session has recently waited in a queue and become first.
func (s *session) isContended(prefix string) bool {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	return s.removals.byPrefix[prefix] != nil
}

// removalWatchLocked returns the watch for prefix, adding an unstarted one if needed. s.removals.mu must be held.
func (s *session) removalWatchLocked(prefix string) *removalWatch {
	if s.removals.byPrefix == nil {
		s.removals.byPrefix = map[string]*removalWatch{}
	}
	w := s.removals.byPrefix[prefix]
	if w == nil {
		w = &removalWatch{prefix: prefix, removed: map[string]int64{}, changed: make(chan struct{}), ready: make(chan struct{})}
		w.ctx, w.stop = context.WithCancel(s.ctx)
		w.expiry = time.AfterFunc(s.store.contentionWindow, func() { s.expireRemovals(w) })
		s.removals.byPrefix[prefix] = w
	}
	return w
}

// acquireRemovals returns the removal watch for prefix once etcd has created it, or nil if the session is not
// contending for the queue. The caller must pass a non-nil watch to releaseRemovals.
func (s *session) acquireRemovals(ctx context.Context, queue, prefix string) (*removalWatch, error) {
	w := s.startRemovals(queue, prefix)
	if w == nil {
		return nil, nil
	}
	select {
	case <-w.ready: // the usual case, which needs no timer
		return w, nil
	default:
	}
	defer s.store.health.expectWatch(ctx)()
	select {
	case <-w.ready:
		return w, nil
	case <-w.ctx.Done():
	case <-ctx.Done():
	}
	s.releaseRemovals(w)
	return nil, ctx.Err()
}

// startRemovals is acquireRemovals without the wait for etcd to create the watch.
func (s *session) startRemovals(queue, prefix string) *removalWatch {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	all := s.removals.byPrefix[queue]
	if all == nil {
		return nil
	}
	if prefix != queue && all.started && all.users == 0 { // the queue has grown too long to watch all deletions
		s.dropRemovalsLocked(all)
		s.removalWatchLocked(queue)
	}
	w := s.removalWatchLocked(prefix)
	if !w.started && !s.running.Go(func() { s.watchRemovals(w) }) {
		return nil
	}
	w.started = true
	w.users++
	return w
}

func (s *session) releaseRemovals(w *removalWatch) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	w.users--
	if w.users == 0 {
		w.expiry.Reset(s.store.contentionWindow)
	}
}

// expireRemovals drops w unless it is in use.
func (s *session) expireRemovals(w *removalWatch) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	if w.users == 0 {
		s.dropRemovalsLocked(w)
	}
}

// dropRemovalsLocked stops and forgets w. s.removals.mu must be held.
func (s *session) dropRemovalsLocked(w *removalWatch) {
	w.expiry.Stop()
	w.stop()
	if s.removals.byPrefix[w.prefix] == w {
		delete(s.removals.byPrefix, w.prefix)
	}
}

// watchRemovals records deletions until w is dropped or fails.
func (s *session) watchRemovals(w *removalWatch) {
	defer func() {
		s.removals.mu.Lock()
		defer s.removals.mu.Unlock()
		s.dropRemovalsLocked(w)
	}()
	defer context.AfterFunc(s.store.health.watchesMoved(), w.stop)()
	stream := s.store.stream.Load()
	for resp := range s.store.api().Watch(onStream(w.ctx, stream), w.prefix,
		clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithCreatedNotify()) {
		switch err := resp.Err(); {
		case err != nil:
			if mayBeStaleToken(err) {
				s.rotateStream(stream, err)
			}
			return
		case resp.Created:
			w.since = resp.Header.Revision
			close(w.ready)
		default:
			s.store.observeRevision(resp.Header.Revision)
			w.record(resp.Events)
		}
	}
}

// knownSince returns the revision after which w knows all deletions.
func (w *removalWatch) knownSince() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.since
}

func (w *removalWatch) record(events []*clientv3.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ev := range events {
		if ev.Type != mvccpb.Event_DELETE {
			continue
		}
		key := string(ev.Kv.Key)
		w.removed[key] = ev.Kv.ModRevision
		w.order = append(w.order, key)
	}
	for len(w.order) > maxRemovals {
		oldest := w.order[0]
		w.order = w.order[1:]
		w.since = max(w.since, w.removed[oldest])
		delete(w.removed, oldest)
	}
	close(w.changed)
	w.changed = make(chan struct{})
}
