package etcd

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Who waits by Await has to make a watch, read, and read again when it fires. That is right
// for those who wait for long. For sessions that take turns at one lock as fast as they can
// it is most of the work. These keep watches on removals from the queue, for as long as they come back to it
// within moments.
//
// Where few are ahead, one watch has all removals. It tells, in the order in which they happened, of
// everything that was ahead and of the own entry too, so nothing has to be read. The price is that each
// session hears of every removal.
//
// Where more are ahead, a watch has those of one other session: who takes turns is mostly behind the same one. So one
// session hears of a removal, and is told whether it is the first (successor.go), or reads that.

const (
	// turnTime is for how long a session that waited and became the first counts as one that
	// takes turns, and how long a removal watch outlasts its last use.
	turnTime = 500 * time.Millisecond
	// mostAhead is how many may be ahead of who waits by a watch on all removals.
	mostAhead = 3
	// mostRemovals is how many a removal watch remembers. Who entered before the oldest
	// of them reads the queue.
	mostRemovals = 512
)

// removalWatches are those of a session, by the prefixes of the keys. There is one for each queue that it takes turns
// at, if only to say so.
type removalWatches struct {
	mu       sync.Mutex
	byPrefix map[string]*removalWatch
}

// A removalWatch is for removals from a queue, either all of them or those of one session.
type removalWatch struct {
	prefix string
	ctx    context.Context // ends with the watch
	stop   context.CancelFunc

	// Guarded by removalWatches.
	begun  bool        // it is not before someone waits by it
	users  int         // who wait by it
	expiry *time.Timer // ends it when it was not used for a while

	made chan struct{} // closed when since is set

	mu      sync.Mutex
	since   int64            // removals after this revision are known
	removed map[string]int64 // the revisions of removals, by key
	order   []string         // their keys, the oldest first
	changed chan struct{}    // closed at each removal, then replaced
}

// Advance implements driver.Advancer.
func (s *session) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	h, prefix := own.Handle.(*handle), s.store.prefix(own.Queue)
	waiter := s.waiters.add(h.key)
	defer s.waiters.remove(h.key)
	if h.knowsAhead && len(h.ahead) <= mostAhead {
		first, err := s.awaitAll(ctx, prefix, own)
		if first || err != nil {
			return nil, err
		}
	}
	gone, err := s.awaitOne(ctx, prefix, own, ahead, waiter.told)
	if !gone && err == nil {
		err = s.Await(ctx, ahead)
	}
	if err != nil {
		return nil, err
	}
	next, err := s.aheadAfterWait(ctx, own, waiter)
	if err == nil && next == nil {
		s.takesTurns(prefix)
	}
	return next, err
}

// aheadAfterWait is Ahead for an entry that is likely to be the first. One that is not reads twice, but no hand-off
// waits for that.
func (s *session) aheadAfterWait(ctx context.Context, own driver.Entry, w *waiter) (*driver.Entry, error) {
	first, err := s.toldFirst(ctx, own, w)
	if !first && err == nil {
		first, err = s.readFirst(ctx, own)
	}
	if first || err != nil {
		return nil, err
	}
	return s.Ahead(ctx, own)
}

// awaitAll waits by the watch on all removals, and reports whether own is the first. If
// not, nothing is known: there is no such watch, it has ended, or the wait is too long
// for one.
func (s *session) awaitAll(ctx context.Context, prefix string, own driver.Entry) (first bool, err error) {
	w, err := s.useRemovals(ctx, prefix, prefix)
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

// awaitOne waits until an entry is gone, or has changed, by the watch on the removals of its session. If it reports
// false, nothing is known, as with awaitAll.
func (s *session) awaitOne(ctx context.Context, prefix string, own, ahead driver.Entry, told <-chan struct{}) (gone bool, err error) {
	lease, _, ours := strings.Cut(ahead.ID, "-")
	if !ours {
		return false, nil
	}
	w, err := s.useRemovals(ctx, prefix, prefix+lease+"-")
	if w == nil || err != nil {
		return false, err
	}
	defer s.releaseRemovals(w)
	h := own.Handle.(*handle)
	asOf := h.created        // it was there then, if it was read
	if ahead.Revision == 0 { // the tail may have told when it was made
		asOf = ahead.Handle.(*handle).created
	}
	if since := w.knownSince(); since > asOf {
		same, err := s.unchanged(ctx, ahead, since)
		if !same || err != nil {
			return err == nil, err
		}
		asOf = since
	}
	return s.awaitRemovals(ctx, w, h, []string{ahead.Handle.(*handle).key}, asOf, told)
}

// awaitRemovals waits until keys are gone that were there as of a revision or later, or own is told that it is the
// first. It reports false if the watch does not know, or not soon.
func (s *session) awaitRemovals(ctx context.Context, w *removalWatch, own *handle, keys []string, asOf int64, told <-chan struct{}) (gone bool, err error) {
	long := time.NewTimer(s.store.turnTime)
	defer long.Stop()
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
			return false, s.missing(ctx)
		case len(keys) == 0:
			return true, nil
		}
		select {
		case <-changed:
		case <-told:
			return true, nil
		case <-w.ctx.Done():
			return false, nil
		case <-long.C:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// aheadSince returns the keys ahead of own as of a revision from which on the watch knows
// of removals. ok is false if they are too many.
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
		return nil, 0, false, s.missing(ctx)
	}
	return ahead, resp.Header.Revision, true, nil
}

// takesTurns notes that the session waited in a queue and became the first.
func (s *session) takesTurns(prefix string) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	if w := s.removalWatch(prefix); !w.begun { // one that has begun outlasts its last user
		w.expiry.Reset(s.store.turnTime)
	}
}

// removalWatch returns that of a prefix, which need not have begun. It is called with s.removals.mu held.
func (s *session) removalWatch(prefix string) *removalWatch {
	if s.removals.byPrefix == nil {
		s.removals.byPrefix = map[string]*removalWatch{}
	}
	w := s.removals.byPrefix[prefix]
	if w == nil {
		w = &removalWatch{prefix: prefix, removed: map[string]int64{}, changed: make(chan struct{}), made: make(chan struct{})}
		w.ctx, w.stop = context.WithCancel(s.ctx)
		w.expiry = time.AfterFunc(s.store.turnTime, func() { s.expireRemovals(w) })
		s.removals.byPrefix[prefix] = w
	}
	return w
}

// useRemovals returns the watch on the removals of a prefix, once it is made, for as long as the caller waits by it. It
// is nil if the session does not take turns at the queue.
func (s *session) useRemovals(ctx context.Context, queue, prefix string) (*removalWatch, error) {
	w := s.beginRemovals(queue, prefix)
	if w == nil {
		return nil, nil
	}
	select {
	case <-w.made:
		return w, nil
	case <-w.ctx.Done():
	case <-ctx.Done():
	}
	s.releaseRemovals(w)
	return nil, ctx.Err()
}

func (s *session) beginRemovals(queue, prefix string) *removalWatch {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	all := s.removals.byPrefix[queue]
	if all == nil {
		return nil
	}
	if prefix != queue && all.begun && all.users == 0 { // more are ahead than before
		s.dropRemovals(all)
		s.removalWatch(queue)
	}
	w := s.removalWatch(prefix)
	if !w.begun && !s.running.Go(func() { s.watchRemovals(w) }) {
		return nil
	}
	w.begun = true
	w.users++
	return w
}

func (s *session) releaseRemovals(w *removalWatch) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	if w.users--; w.users == 0 {
		w.expiry.Reset(s.store.turnTime)
	}
}

// expireRemovals ends a removal watch that was not used for a while.
func (s *session) expireRemovals(w *removalWatch) {
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	if w.users == 0 {
		s.dropRemovals(w)
	}
}

// dropRemovals ends a removal watch. It is called with s.removals.mu held.
func (s *session) dropRemovals(w *removalWatch) {
	w.expiry.Stop()
	w.stop()
	if s.removals.byPrefix[w.prefix] == w {
		delete(s.removals.byPrefix, w.prefix)
	}
}

// watchRemovals notes removals until the watch is dropped, or fails.
func (s *session) watchRemovals(w *removalWatch) {
	defer func() {
		s.removals.mu.Lock()
		defer s.removals.mu.Unlock()
		s.dropRemovals(w)
	}()
	stream := onStream(w.ctx, s.store.stream.Load())
	for resp := range s.store.client.Watch(stream, w.prefix,
		clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithCreatedNotify()) {
		switch {
		case resp.Err() != nil:
			return
		case resp.Created:
			w.since = resp.Header.Revision
			close(w.made)
		default:
			s.store.see(resp.Header.Revision)
			w.note(resp.Events)
		}
	}
}

// knownSince is the revision after which the watch knows of removals.
func (w *removalWatch) knownSince() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.since
}

func (w *removalWatch) note(events []*clientv3.Event) {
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
	for len(w.order) > mostRemovals {
		oldest := w.order[0]
		w.order = w.order[1:]
		w.since = max(w.since, w.removed[oldest])
		delete(w.removed, oldest)
	}
	close(w.changed)
	w.changed = make(chan struct{})
}
