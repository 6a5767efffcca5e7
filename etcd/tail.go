package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A long queue has a key beside it, its tail, with the ID of the last entry, so that entering does
// not get slower with the length. It is a hint: whoever waits for the wrong entry looks at the
// queue when that is gone. So it doesn't matter that another may have entered meanwhile.
//
// What Enter sends depends on what the session has last seen of the queue:
//
//	nothing   it reads the queue, and replaces the tail if there is one
//	short     it reads the queue, which spares the service a tenth of the work. Should the queue have a tail by now,
//	          that names an earlier entry than the last until the next one enters
//	crowded   it replaces the tail, and does not read the queue, for which the service would go through every
//	          key that was there since its last compaction

// leastCrowd is how many entries a crowded queue has when a waiter has become its first.
const leastCrowd = 8

// A crowd is a queue that was crowded at a time.
type crowd struct {
	prefix string
	seen   time.Time
}

// swapTail is the part of a transaction that reads the tail, and notes the entry in its place.
func (s *session) swapTail(q driver.Queue, id string) []clientv3.Op {
	tail := s.store.tail(q)
	return []clientv3.Op{clientv3.OpGet(tail), clientv3.OpPut(tail, id, clientv3.WithLease(s.lease))}
}

// replaceTail is swapTail if there is a tail.
func (s *session) replaceTail(q driver.Queue, id string) clientv3.Op {
	return clientv3.OpTxn([]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(s.store.tail(q)), ">", 0)}, s.swapTail(q, id), nil)
}

// wasShort reports whether a queue is the one that the session entered last, and was short then.
func (s *session) wasShort(prefix string) bool {
	short := s.short.Load()
	return short != nil && *short == prefix
}

// noteLength notes what the session found when it entered a queue.
func (s *session) noteLength(prefix string, short bool) {
	switch was := s.wasShort(prefix); {
	case short && !was:
		s.short.Store(&prefix)
	case !short && was:
		s.short.Store(nil)
	}
}

// noteCrowd notes that a queue was crowded when the session became its first.
func (s *session) noteCrowd(prefix string) {
	s.crowd.Store(&crowd{prefix, time.Now()})
	s.noteLength(prefix, false)
}

// wasCrowded reports, once, that a queue was crowded a moment ago.
func (s *session) wasCrowded(prefix string) bool {
	c := s.crowd.Load()
	return c != nil && c.prefix == prefix && s.crowd.CompareAndSwap(c, nil) && time.Since(c.seen) < s.store.turnTime
}

// replacedTail is what replaceTail has read, or nil if there was no tail, or that was left out.
func replacedTail(resp *clientv3.TxnResponse) *pb.RangeResponse {
	if len(resp.Responses) < 4 || !resp.Responses[3].GetResponseTxn().GetSucceeded() {
		return nil
	}
	return resp.Responses[3].GetResponseTxn().Responses[0].GetResponseRange()
}

// last is the entry that a tail names, unread, or nil. Another program may have written anything there.
func (s *store) last(tail *pb.RangeResponse, q driver.Queue) *driver.Entry {
	if len(tail.GetKvs()) == 0 || !isEntry(string(tail.Kvs[0].Value), q) {
		return nil
	}
	kv := tail.Kvs[0]
	h := &handle{key: s.prefix(q) + string(kv.Value)}
	if kv.Version > 1 { // or else noteTail may have named it after it was made
		h.created = kv.ModRevision
	}
	return &driver.Entry{Queue: q, ID: string(kv.Value), Handle: h}
}

// noteTail makes the tail of a queue that has turned out to be long. It doesn't matter
// whether that succeeds.
func (s *session) noteTail(ctx context.Context, own driver.Entry) {
	ctx, cancel := context.WithTimeout(ctx, s.store.requestTimeout)
	defer cancel()
	tail := s.store.tail(own.Queue)
	_, _ = s.store.client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(tail), "=", 0)).
		Then(clientv3.OpPut(tail, own.ID, clientv3.WithLease(s.lease))).Commit()
}
