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

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
)

// When its predecessor is deleted, a waiter cannot assume that it is first: the predecessor may have stopped waiting,
// or the waiter's own entry may have been removed. Reading the queue makes etcd scan all of its keys, including those
// deleted since the last compaction. So in a crowded queue, one waiter reads on behalf of its successors:
//
//	a  reads the queue: a b c d …
//	a  leaves, and in the same transaction writes "b c d" to the key of b's session, if b is still queued
//	b  receives that from the watch on its session's key, and is first without a read
//	b  leaves, and writes "c d" to the key of c's session
//
// This is safe because entries are only appended, and IDs are never reused (see dedup.go). If a was first and b second,
// then b is first as soon as a is gone. If the chain breaks, because an entry left early or belongs to a lockctl
// version that does not notify successors, the next waiter reads the queue.

const (
	// maxSuccessors is how many of the entries behind its own a waiter reads.
	maxSuccessors = 32
	// notifyDelay is how long after a deletion a waiter waits for the notification from the same transaction.
	notifyDelay = time.Millisecond
)

// successors lists the IDs of the entries directly behind a queue's first entry, in order.
type successors struct {
	ids   []string
	since time.Time // when the entry was found to be first
}

// waiters holds a session's waiting entries by key.
type waiters struct {
	mu    sync.Mutex
	byKey map[string]*waiter
}

// A waiter receives the notification that its entry is first.
type waiter struct {
	notified   chan struct{} // closed by the notification
	successors []string      // set before notified is closed
}

// add registers a waiter for key. It can be notified until it is removed.
func (ws *waiters) add(key string) *waiter {
	w := &waiter{notified: make(chan struct{})}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.byKey[key] = w
	return w
}

// remove unregisters and returns the waiter for key, or nil if there is none.
func (ws *waiters) remove(key string) *waiter {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := ws.byKey[key]
	delete(ws.byKey, key)
	return w
}

// notify delivers a value that was written to the session's key. The value is a space-separated list: the key of the
// entry that is now first, then the IDs of its successors.
func (ws *waiters) notify(value []byte) {
	key, ids, _ := strings.Cut(string(value), " ")
	if w := ws.remove(key); w != nil {
		w.successors = strings.Fields(ids)
		close(w.notified)
	}
}

// notifiedFirst reports whether the predecessor sent a notification that own is first.
func (s *session) notifiedFirst(ctx context.Context, own driver.Entry, w *waiter) (first bool, err error) {
	h := own.Handle.(*handle)
	select {
	case <-w.notified:
	default:
		if h.knowsAhead { // the queue was short, so a notification is unlikely
			return false, nil
		}
		select {
		case <-w.notified:
		case <-time.After(s.store.notifyDelay):
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	if len(w.successors) == 0 { // the list is used up, so read the queue to refill it
		return false, nil
	}
	if time.Since(h.enteredAt) > s.store.contentionWindow { // the event may be late, and the entry removed since
		if same, err := s.unchanged(ctx, own, s.store.seen.Load(), false); !same || err != nil {
			return false, err
		}
	}
	s.setSuccessors(own, w.successors)
	return true, nil
}

// readFirst reports whether own is first in its queue. It reads only keys, which etcd 3.7 serves from its index, unless the
// caller lists the waiters next.
func (s *session) readFirst(ctx context.Context, own driver.Entry) (first bool, err error) {
	prefix, listsWaiters := s.store.prefix(own.Queue), overlap.Of(ctx).ListsWaiters
	opts := []clientv3.OpOption{
		clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend), clientv3.WithLimit(1 + maxSuccessors),
	}
	if !listsWaiters {
		opts = append(opts, clientv3.WithKeysOnly())
	}
	resp, err := s.store.read(ctx, s.store.seen.Load(), prefix, opts...)
	if err != nil || len(resp.Kvs) == 0 || string(resp.Kvs[0].Key) != own.Handle.(*handle).key {
		return false, err
	}
	if listsWaiters && !resp.More {
		s.store.lastHandoff.Store(resp)
	}
	if len(resp.Kvs) < minCrowdedLen {
		own.Handle.(*handle).foundShort.Store(true)
	} else if own.Queue.Raw == "" {
		s.setSuccessors(own, entryIDs(resp.Kvs[1:], prefix, own.Queue))
	}
	return true, nil
}

// entryIDs returns the entry IDs in kvs, up to the first foreign key.
func entryIDs(kvs []*mvccpb.KeyValue, prefix string, q driver.Queue) (ids []string) {
	for _, kv := range kvs {
		id := string(kv.Key[len(prefix):])
		if !isEntryID(id, q) {
			break
		}
		ids = append(ids, id)
	}
	return ids
}

// setSuccessors records that own is first in a crowded queue, ahead of the entries with the given IDs.
func (s *session) setSuccessors(own driver.Entry, ids []string) {
	own.Handle.(*handle).successors = &successors{ids, time.Now()}
	s.markCrowded(s.store.prefix(own.Queue))
}

// shouldNotify reports whether a successor is known and the hold was short enough for the cost of a read to matter.
func (s *session) shouldNotify(h *handle) bool {
	return h.successors != nil && len(h.successors.ids) > 0 && time.Since(h.successors.since) < s.store.contentionWindow
}

// deleteAndNotify deletes the key of the first entry and notifies its successor.
func (s *session) deleteAndNotify(ctx context.Context, own driver.Entry) error {
	h, prefix := own.Handle.(*handle), s.store.prefix(own.Queue)
	ids := h.successors.ids
	lease, _, _ := strings.Cut(ids[0], "-")
	successorKey, leave := s.store.sessionKey(lease), clientv3.OpDelete(h.key)
	resp, err := s.store.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(prefix+ids[0]), ">", 0), clientv3.Compare(clientv3.CreateRevision(successorKey), ">", 0)).
		Then(leave, clientv3.OpPut(successorKey, prefix+strings.Join(ids, " "), clientv3.WithIgnoreLease())).
		Else(leave).Commit()
	switch err = s.store.mapError(err); {
	case errors.Is(err, rpctypes.ErrNoSpace):
		return s.deleteDespiteNoSpace(ctx, h)
	case err != nil:
		return err
	}
	return s.checkDeleted(ctx, resp.Header.Revision, resp.Responses[0].GetResponseDeleteRange().Deleted)
}
