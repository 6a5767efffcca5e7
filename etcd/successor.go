package etcd

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// When the entry ahead is gone, a waiter does not know yet that it is the first: that one may have given up, and its own may
// have been removed. To read the queue, the service goes through all of its keys, also those that are gone since its last
// compaction. So in a crowded queue one waiter reads for the next ones too:
//
//	a  reads the queue: a b c d …
//	a  leaves, and in the same transaction writes "b c d" to the key of b's session, if b is still there
//	b  hears that by the watch that each session has, and is the first without a read. It leaves, and writes "c d" to c
//
// That is safe because entries are only added at the end, and never under an ID that was used before (dedup.go): once a was the
// first and b the second, b is the first as soon as a is gone. Where the chain breaks, because an entry has gone early
// or its version does not notify successors, the next waiter reads.

const (
	// mostSuccessors is for how many entries behind its own a waiter reads.
	mostSuccessors = 32
	// tellTime is how much later than of a removal a session may hear what was written with it.
	tellTime = time.Millisecond
)

// successors are the IDs of the entries directly behind the first of a queue, in order.
type successors struct {
	ids   []string
	since time.Time // when that entry was found to be the first
}

// waiters are the entries of a session that wait, by their keys.
type waiters struct {
	mu    sync.Mutex
	byKey map[string]*waiter
}

// A waiter may be told that it is the first.
type waiter struct {
	told       chan struct{} // closed then
	successors []string      // set before that
}

// add makes a waiter, which hears until it is removed.
func (ws *waiters) add(key string) *waiter {
	w := &waiter{told: make(chan struct{})}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.byKey[key] = w
	return w
}

// remove returns the waiter, or nil if there is none any more.
func (ws *waiters) remove(key string) *waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := ws.byKey[key]
	delete(ws.byKey, key)
	return w
}

// hear takes a value of the session's key: the key of an entry that is the first, and its successors, with spaces between.
func (ws *waiters) hear(value []byte) {
	key, ids, _ := strings.Cut(string(value), " ")
	if w := ws.remove(key); w != nil {
		w.successors = strings.Fields(ids)
		close(w.told)
	}
}

// toldFirst reports whether the entry that was ahead has said that own is the first.
func (s *session) toldFirst(ctx context.Context, own driver.Entry, w *waiter) (first bool, err error) {
	h := own.Handle.(*handle)
	select {
	case <-w.told:
	default:
		if h.knowsAhead { // the queue was short, so that nothing is likely to come
			return false, nil
		}
		select {
		case <-w.told:
		case <-time.After(s.store.tellTime):
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	if len(w.successors) == 0 { // it has to read for the next ones
		return false, nil
	}
	if time.Since(h.asked) > s.store.turnTime { // events can be late, and the entry removed since
		if same, err := s.unchanged(ctx, own, s.store.seen.Load()); !same || err != nil {
			return false, err
		}
	}
	s.firstOfCrowd(own, w.successors)
	return true, nil
}

// readFirst reports whether own is the first of its queue. Keys alone tell that, which etcd 3.7 serves from its index.
func (s *session) readFirst(ctx context.Context, own driver.Entry) (first bool, err error) {
	prefix := s.store.prefix(own.Queue)
	resp, err := s.store.read(ctx, s.store.seen.Load(), prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend), clientv3.WithLimit(1+mostSuccessors))
	if err != nil || len(resp.Kvs) == 0 || string(resp.Kvs[0].Key) != own.Handle.(*handle).key {
		return false, err
	}
	if own.Queue.Raw == "" && len(resp.Kvs) >= leastCrowd {
		s.firstOfCrowd(own, idsOf(resp.Kvs[1:], prefix, own.Queue))
	}
	return true, nil
}

// idsOf are the IDs of keys, up to the first one that is no entry's.
func idsOf(kvs []*mvccpb.KeyValue, prefix string, q driver.Queue) (ids []string) {
	for _, kv := range kvs {
		id := string(kv.Key[len(prefix):])
		if !isEntry(id, q) {
			break
		}
		ids = append(ids, id)
	}
	return ids
}

// firstOfCrowd notes that own is the first of a crowded queue.
func (s *session) firstOfCrowd(own driver.Entry, ids []string) {
	own.Handle.(*handle).successors = &successors{ids, time.Now()}
	s.noteCrowd(s.store.prefix(own.Queue))
}

// worthTelling reports whether a successor is known, and the turn was so short that a read would matter.
func (s *session) worthTelling(h *handle) bool {
	return h.successors != nil && len(h.successors.ids) > 0 && time.Since(h.successors.since) < s.store.turnTime
}

// leaveAndTell deletes the key of the first entry, and tells its successor.
func (s *session) leaveAndTell(ctx context.Context, own driver.Entry) error {
	h, prefix := own.Handle.(*handle), s.store.prefix(own.Queue)
	ids := h.successors.ids
	lease, _, _ := strings.Cut(ids[0], "-")
	to, leave := s.store.sessionKey(lease), clientv3.OpDelete(h.key)
	resp, err := s.store.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(prefix+ids[0]), ">", 0), clientv3.Compare(clientv3.CreateRevision(to), ">", 0)).
		Then(leave, clientv3.OpPut(to, prefix+strings.Join(ids, " "), clientv3.WithIgnoreLease())).
		Else(leave).Commit()
	switch err = s.store.failed(err); {
	case errors.Is(err, rpctypes.ErrNoSpace):
		if err := s.leaveAlone(ctx, h); !errors.Is(err, driver.ErrGone) {
			return err
		}
		return nil // etcd applied the request that it refused, see commitOnce
	case err != nil:
		return err
	}
	return s.left(ctx, resp.Header.Revision, resp.Responses[0].GetResponseDeleteRange().Deleted)
}
