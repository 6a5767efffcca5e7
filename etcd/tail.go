package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A long queue has a tail key that holds the ID of its last entry, so that the cost of Enter does not grow with the
// length of the queue. The tail is only a hint, and may be outdated: a waiter that waits for the wrong entry reads the
// queue once that entry is gone.
//
// Enter's transaction depends on what the session last knew about the queue:
//
//	nothing   Read the queue, and replace the tail if there is one.
//	short     Only read the queue, which saves etcd about 10% of the work. If the queue has gained a tail in the
//	          meantime, the tail stays outdated until the next Enter.
//	crowded   Only replace the tail. A read would scan every key that has existed since the last compaction.

// minCrowdedLen is the minimum length of a crowded queue, measured when a waiter becomes first.
const minCrowdedLen = 8

// A crowdedQueue records when a queue was found to be crowded.
type crowdedQueue struct {
	prefix string
	seen   time.Time
}

// swapTail returns the operations that read the tail key and set it to id.
func (s *session) swapTail(q driver.Queue, id string) []clientv3.Op {
	tail := s.store.tailKey(q)
	return []clientv3.Op{clientv3.OpGet(tail), clientv3.OpPut(tail, id, clientv3.WithLease(s.lease))}
}

// replaceTail is like swapTail, but does nothing if the queue has no tail key.
func (s *session) replaceTail(q driver.Queue, id string) clientv3.Op {
	return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(s.store.tailKey(q)), ">", 0)}, s.swapTail(q, id), nil)
}

// wasShort reports whether the queue is the last one that the session entered, and was short at that time.
func (s *session) wasShort(prefix string) bool {
	short := s.shortQueue.Load()
	return short != nil && *short == prefix
}

// recordLength records whether a queue was short when the session entered it.
func (s *session) recordLength(prefix string, short bool) {
	switch was := s.wasShort(prefix); {
	case short && !was:
		s.shortQueue.Store(&prefix)
	case !short && was:
		s.shortQueue.Store(nil)
	}
}

// markCrowded records that a queue was crowded when the session became first in it.
func (s *session) markCrowded(prefix string) {
	s.crowded.Store(&crowdedQueue{prefix, time.Now()})
	s.recordLength(prefix, false)
}

// takeCrowded reports whether the queue was recently marked as crowded, and clears the mark.
func (s *session) takeCrowded(prefix string) bool {
	c := s.crowded.Load()
	return c != nil && c.prefix == prefix && s.crowded.CompareAndSwap(c, nil) && time.Since(c.seen) < s.store.contentionWindow
}

// replacedTail returns what replaceTail read, or nil if there was no tail key or Enter did not call replaceTail.
func replacedTail(resp *clientv3.TxnResponse) *pb.RangeResponse {
	if len(resp.Responses) < 4 || !resp.Responses[3].GetResponseTxn().GetSucceeded() {
		return nil
	}
	return resp.Responses[3].GetResponseTxn().Responses[0].GetResponseRange()
}

// tailEntry returns the entry that a tail key names, without reading it. It returns nil if the key is missing or
// malformed, because another program may have written it.
func (s *store) tailEntry(tail *pb.RangeResponse, q driver.Queue) *driver.Entry {
	if len(tail.GetKvs()) == 0 || !isEntryID(string(tail.Kvs[0].Value), q) {
		return nil
	}
	kv := tail.Kvs[0]
	h := &handle{key: s.prefix(q) + string(kv.Value)}
	if kv.Version > 1 { // version 1 may come from createTail, which runs after the entry is created
		h.created = kv.ModRevision
	}
	return &driver.Entry{Queue: q, ID: string(kv.Value), Handle: h}
}

// createTail creates the tail key of a queue that has turned out to be long. It is best effort.
func (s *session) createTail(ctx context.Context, own driver.Entry) {
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	tail := s.store.tailKey(own.Queue)
	_, _ = s.store.api().Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(tail), "=", 0)).
		Then(clientv3.OpPut(tail, own.ID, clientv3.WithLease(s.lease))).Commit()
}
