package etcd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// etcd returns the values of a whole queue in one request, so the driver stores no tags.

var _ driver.Surveyor = (*session)(nil)

// EnterTagged implements driver.Surveyor. It returns the queue only if the queue is short. If the session's last survey
// found the queue to be long, EnterTagged does not read it, because a read in a transaction delays all other writes.
//
// It leaves the tail key outdated, which costs a later call to Enter a read (see tail.go).
func (s *session) EnterTagged(ctx context.Context, q driver.Queue, value []byte, _ uint32) (driver.Entry, []driver.Surveyed, error) {
	if err := s.store.checkOpen(); err != nil {
		return driver.Entry{}, nil, err
	}
	prefix := s.store.prefix(q)
	id, first := s.names.next(prefix)
	own, h := s.newEntry(q, prefix, id, value)
	lease, err := s.assignLease(ctx, own)
	if err != nil {
		return own, nil, err
	}
	var ops []clientv3.Op
	if long := s.longQueue.Load(); long == nil || *long != prefix {
		ops = s.names.readOps(prefix, first)
	}
	reads := len(ops)
	resp, err := s.commitOnce(ctx, h.key, lease.withKey(append(ops, lease.put(h.key, string(value)))...))
	if err != nil {
		s.forgetFailed(ctx, own)
		return own, nil, err
	}
	s.store.observeRevision(resp.Header.Revision)
	if !resp.Succeeded { // an earlier attempt created the entry
		kvs := resp.Responses[0].GetResponseRange().Kvs
		if len(kvs) == 0 {
			s.forget(own)
			return own, nil, driver.ErrGone
		}
		s.recordCreated(&own, kvs[0].CreateRevision, kvs[0].ModRevision)
		return own, nil, nil
	}
	s.recordCreated(&own, resp.Header.Revision, resp.Header.Revision)
	var ahead []*mvccpb.KeyValue
	complete := reads > 0
	for _, r := range resp.Responses[:reads] {
		ahead = append(ahead, r.GetResponseRange().Kvs...)
		complete = complete && !r.GetResponseRange().More
	}
	if !complete {
		return own, nil, nil
	}
	return own, append(s.store.surveyOf(ahead, q), driver.Surveyed{ID: id, Entry: &own}), nil
}

// Survey implements driver.Surveyor.
func (s *session) Survey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	prefix := s.store.prefix(q)
	resp, err := s.store.read(ctx, s.store.seen.Load(), prefix, clientv3.WithPrefix())
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // the values may be too large for one request
		return s.store.surveyByList(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	if len(resp.Kvs) > readLimit {
		s.longQueue.Store(&prefix)
	} else if long := s.longQueue.Load(); long != nil && *long == prefix {
		s.longQueue.CompareAndSwap(long, nil)
	}
	return s.store.surveyOf(resp.Kvs, q), nil
}

// surveyByList is like Survey, but uses List, which allows for slow replies.
func (s *store) surveyByList(ctx context.Context, q driver.Queue) ([]driver.Surveyed, error) {
	listed, err := s.List(ctx, driver.Scope{Space: q.Space, Name: q.Name, Raw: q.Raw})
	entries := make([]driver.Surveyed, len(listed))
	for i, e := range listed {
		entries[i] = driver.Surveyed{ID: e.ID, Entry: &e}
	}
	return entries, err
}

// WatchSurvey implements driver.Surveyor. Like Await, it watches from the current revision and then reads.
func (s *session) WatchSurvey(ctx context.Context, q driver.Queue) ([]driver.Surveyed, func() error, error) {
	prefix, moved, stream := s.store.prefix(q), s.store.health.watchesMoved(), s.store.stream.Load()
	watch, err := s.watchDeletions(ctx, stream, prefix)
	if err != nil && mayBeStaleToken(err) {
		s.rotateStream(stream, err)
		watch, err = s.watchDeletions(ctx, s.store.stream.Load(), prefix)
	}
	if err != nil {
		return nil, nil, s.store.mapError(err)
	}
	entries, err := s.Survey(ctx, q)
	return entries, func() error { return s.store.mapError(s.awaitResponse(ctx, watch, moved.Done())) }, err
}

// watchDeletions returns an established watch for deletions of keys with the prefix, on the stream with the given number.
// The watch ends when ctx is done, but not while it is being created (see watchEntry).
func (s *session) watchDeletions(ctx context.Context, stream int64, prefix string) (clientv3.WatchChan, error) {
	created := make(chan clientv3.WatchChan, 1)
	if !s.running.Go(func() {
		watchCtx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		created <- s.store.api().Watch(onStream(watchCtx, stream), prefix,
			clientv3.WithPrefix(), clientv3.WithFilterPut(), clientv3.WithCreatedNotify())
		select {
		case <-ctx.Done():
		case <-s.ctx.Done():
		}
	}) {
		return nil, driver.ErrClosed
	}
	defer s.store.health.expectWatch(ctx)()
	select {
	case watch := <-created:
		return watch, s.awaitResponse(ctx, watch, nil)
	case <-s.store.health.watchesMoved().Done():
		return s.watchDeletions(ctx, s.store.stream.Load(), prefix)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// awaitResponse waits for the next response of a watch, and makes later reads reflect it. It returns early if moved is
// closed.
func (s *session) awaitResponse(ctx context.Context, watch clientv3.WatchChan, moved <-chan struct{}) error {
	select {
	case <-moved:
		return nil
	case resp, ok := <-watch:
		if !ok {
			return errors.New("the watch was closed")
		}
		s.store.observeRevision(resp.Header.Revision)
		return resp.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Read implements driver.Surveyor.
func (s *session) Read(ctx context.Context, q driver.Queue, id string) (driver.Entry, error) {
	resp, err := s.store.read(ctx, s.store.seen.Load(), s.store.prefix(q)+id)
	if err != nil {
		return driver.Entry{}, err
	}
	for _, kv := range resp.Kvs {
		if entry, ok := s.store.entry(kv, q); ok {
			return entry, nil
		}
	}
	return driver.Entry{}, driver.ErrGone
}

// surveyOf returns the entries of q among kvs, in order.
func (s *store) surveyOf(kvs []*mvccpb.KeyValue, q driver.Queue) []driver.Surveyed {
	slices.SortStableFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	entries := make([]driver.Surveyed, 0, len(kvs)+1)
	for _, kv := range kvs {
		if entry, ok := s.entry(kv, q); ok {
			entries = append(entries, driver.Surveyed{ID: entry.ID, Entry: &entry})
		}
	}
	return entries
}
