package etcd

import (
	"context"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// One read verifies a batch of entries, and watches then report their deletion (see also lag.go). The first entries get
// a watch each. That costs goroutines, so all others share one watch per space, which costs an event for every release
// in that space.

var (
	_ driver.Verifier        = (*session)(nil)
	_ driver.RemovalReporter = (*session)(nil)
)

// maxKeyWatches is the number of a session's entries that have their own watch.
const maxKeyWatches = 64

// ownWatches holds the watches on a session's own keys, by the key or the prefix that they cover.
type ownWatches struct {
	mu      sync.Mutex
	byScope map[string]*ownWatch
	report  func(driver.Entry) // see OnRemoval; nil if it was not called
}

func (o *ownWatches) empty() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.byScope) == 0
}

// sample returns up to n of the verified entries, in random order.
func (o *ownWatches) sample(n int) (verified []*handle) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.byScope {
		for _, e := range w.keys {
			if len(verified) == n {
				return verified
			}
			if h := e.Handle.(*handle); h.verified.Load() {
				verified = append(verified, h)
			}
		}
	}
	return verified
}

type ownWatch struct {
	keys map[string]driver.Entry // those that it has not seen deleted
	stop context.CancelFunc
}

// forget removes a key. The watch ends with its last key.
func (w *ownWatch) forget(key string) {
	if e, ok := w.keys[key]; ok {
		e.Handle.(*handle).verified.Store(false)
	}
	delete(w.keys, key)
	if len(w.keys) == 0 {
		w.stop()
	}
}

// Verify implements driver.Verifier. It watches first, so that it cannot miss a deletion after the read.
func (s *session) Verify(ctx context.Context, own []driver.Entry) ([]bool, error) {
	watches := make([]*ownWatch, len(own))
	for i, e := range own {
		watches[i] = s.watchOwn(e)
	}
	gone, err := s.readGone(ctx, own)
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	for i, w := range watches {
		if h := own[i].Handle.(*handle); w.keys[h.key].Handle == h && err == nil && !gone[i] {
			h.verified.Store(true)
		} else {
			w.forget(h.key)
		}
	}
	return gone, err
}

// Watches implements driver.Verifier.
func (s *session) Watches(own driver.Entry) bool { return own.Handle.(*handle).verified.Load() }

// OnRemoval implements driver.RemovalReporter.
func (s *session) OnRemoval(report func(driver.Entry)) { s.own.report = report }

// sharedScope returns the prefix of the watch that an entry can share.
func (s *session) sharedScope(e driver.Entry) string {
	return s.store.scopePrefix(driver.Scope{Space: e.Queue.Space, Raw: e.Queue.Raw, Prefix: true})
}

// readGone reads the entries in as few linearizable transactions as the server allows.
func (s *session) readGone(ctx context.Context, own []driver.Entry) ([]bool, error) {
	if most := max(s.store.txnLimit.get().ops, 1); len(own) > most {
		return inChunks(ctx, own, most, s.readGone)
	}
	ops := make([]clientv3.Op, len(own))
	for i, e := range own {
		ops[i] = clientv3.OpGet(e.Handle.(*handle).key, clientv3.WithKeysOnly())
	}
	attempt, cancel := s.store.attemptContext(ctx)
	resp, err := s.store.api().Txn(attempt).Then(ops...).Commit()
	cancel()
	if isAny(err, rpctypes.ErrNoSpace) {
		resp, err = s.store.readEach(ctx, ops...)
	}
	if len(own) > 1 && isAny(err, rpctypes.ErrTooManyOps) { // reads are exempt from --max-request-bytes
		s.store.txnLimit.lower(err, txnSize{ops: len(own)})
		return s.readGone(ctx, own)
	}
	if err != nil {
		return nil, s.store.mapError(err)
	}
	s.store.observeRevision(resp.Header.Revision)
	gone := make([]bool, len(own))
	for i, r := range resp.Responses {
		kvs := r.GetResponseRange().GetKvs()
		gone[i] = len(kvs) == 0 || kvs[0].CreateRevision != own[i].Handle.(*handle).created
	}
	return gone, nil
}

// watchOwn adds an entry to a watch, which it starts if necessary.
func (s *session) watchOwn(e driver.Entry) *ownWatch {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	key := e.Handle.(*handle).key
	scope, opts := key, []clientv3.OpOption{clientv3.WithFilterPut(), clientv3.WithRev(s.store.seen.Load() + 1)}
	if s.own.byScope[key] == nil && len(s.own.byScope) >= maxKeyWatches {
		scope, opts = s.sharedScope(e), append(opts, clientv3.WithPrefix())
	}
	w := s.own.byScope[scope]
	if w == nil {
		ctx, stop := context.WithCancel(s.ctx)
		w = &ownWatch{keys: map[string]driver.Entry{}, stop: stop}
		s.own.byScope[scope] = w
		s.running.Go(func() { s.runOwnWatch(ctx, w, scope, opts) })
	}
	w.keys[key] = e
	return w
}

// runOwnWatch runs until w fails or has no keys left. Any remaining keys are then verified again.
func (s *session) runOwnWatch(ctx context.Context, w *ownWatch, scope string, opts []clientv3.OpOption) {
	defer w.stop()
	defer context.AfterFunc(s.store.health.watchesMoved(), w.stop)()
	stream := s.store.stream.Load()
	for resp := range s.store.api().Watch(onStream(ctx, stream), scope, opts...) {
		if err := resp.Err(); err != nil && mayBeStaleToken(err) {
			s.rotateStream(stream, err)
		}
		for _, ev := range resp.Events {
			s.store.observeRevision(ev.Kv.ModRevision)
			s.own.mu.Lock()
			removed, isOwn := w.keys[string(ev.Kv.Key)]
			w.forget(string(ev.Kv.Key))
			s.own.mu.Unlock()
			if isOwn && s.own.report != nil {
				s.own.report(removed)
			}
		}
	}
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	delete(s.own.byScope, scope)
	for key := range w.keys {
		w.forget(key)
	}
}
