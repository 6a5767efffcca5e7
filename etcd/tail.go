package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A contended queue has a tail key that holds the ID of its last entry, so that Enter need not sort a long queue to find its
// predecessor. The tail is only a hint, and may be outdated: a waiter that waits for the wrong entry reads the queue once that
// entry is gone. An entry that finds its queue short deletes the tail when it leaves, because the key would otherwise last as
// long as the session.

// An enterForm is the way in which Enter's transaction reads the queue. It depends on what the session last knew about that queue.
type enterForm int

const (
	// formUnknown lets etcd decide, because in a burst, thousands of clients join before the first has its reply. It writes
	// the tail unless the queue is empty, and reads the queue unless the tail shows that it is long.
	formUnknown enterForm = iota
	// formShort only reads the queue, which saves etcd about 10% of the work. A tail stays outdated until the next Enter.
	formShort
	// formCrowded only replaces the tail. A read would scan every key that has existed since the last compaction.
	formCrowded
)

// minCrowdedLen is the minimum length of a crowded queue, measured when a waiter becomes first.
const minCrowdedLen = 8

// longTailVersion is the number of writes to a tail key beyond which its queue is probably too long to be read whole.
const longTailVersion = 2 * readLimit

// A recentQueue records when a queue was found to be short or crowded.
type recentQueue struct {
	prefix string
	seen   time.Time
}

// is reports whether q, which may be nil, is the queue with the given prefix, and was seen within maxAge.
func (q *recentQueue) is(prefix string, maxAge time.Duration) bool {
	return q != nil && q.prefix == prefix && time.Since(q.seen) < maxAge
}

// chooseForm returns the form of the next Enter of q, which has the given prefix.
func (s *session) chooseForm(q driver.Queue, prefix string) enterForm {
	switch {
	case q.Raw != "":
		return formShort // other programs don't maintain a tail
	case s.takeCrowded(prefix):
		return formCrowded
	case s.short.Load().is(prefix, s.store.contentionWindow) || s.store.fewTxnOps.Load():
		return formShort
	}
	return formUnknown
}

// queueOps returns the operations that read own's queue and make own its tail, as far as the form requires.
func (s *session) queueOps(form enterForm, own driver.Entry, first uint64, lease *sessionLease) []clientv3.Op {
	reads := s.names.readOps(s.store.prefix(own.Queue), first)
	if form == formShort {
		return reads
	}
	tail := s.store.tailKey(own.Queue)
	get, put := clientv3.OpGet(tail), lease.put(tail, own.ID)
	if form == formCrowded {
		return []clientv3.Op{get, put}
	}
	// To compare a range, etcd loads all of its keys. It stops at the first false comparison, so a tail prevents that.
	unused := []clientv3.Cmp{clientv3.Compare(clientv3.Version(tail), "=", 0)}
	for _, read := range reads {
		unused = append(unused, rangeIsEmpty(read))
	}
	long := []clientv3.Cmp{clientv3.Compare(clientv3.Version(tail), ">", longTailVersion)}
	return []clientv3.Op{get, clientv3.OpTxn(long, []clientv3.Op{put}, []clientv3.Op{clientv3.OpTxn(unused, nil, append(reads, put))})}
}

// rangeIsEmpty returns the condition that a read would find no keys.
func rangeIsEmpty(read clientv3.Op) clientv3.Cmp {
	return clientv3.Compare(clientv3.Version(string(read.KeyBytes())), "=", 0).WithRange(string(read.RangeBytes()))
}

// A queueView is what the operations of queueOps have found.
type queueView struct {
	tail     *pb.RangeResponse  // the former tail; nil if it was not read
	kvs      []*mvccpb.KeyValue // keys ahead of the new entry; nil if the queue is empty or was not read
	complete bool               // kvs has all of them
}

// readQueueView decodes the responses to queueOps.
func readQueueView(form enterForm, responses []*pb.ResponseOp) (v queueView) {
	if form != formShort {
		v.tail = responses[0].GetResponseRange()
		long := responses[1].GetResponseTxn()
		if form == formCrowded || long.Succeeded {
			return v
		}
		unused := long.Responses[0].GetResponseTxn()
		if unused.Succeeded {
			return queueView{complete: true}
		}
		responses = unused.Responses
	}
	front, back := responses[0].GetResponseRange(), responses[1].GetResponseRange()
	v.kvs, v.complete = append(front.Kvs, back.Kvs...), !front.More && !back.More
	return v
}

// dropsTail reports whether Leave deletes the queue's tail key.
func (h *handle) dropsTail() bool { return h.wroteTail && h.foundShort.Load() }

// recordLength records whether a queue was short when the session entered it.
func (s *session) recordLength(prefix string, short bool) {
	if short {
		s.short.Store(&recentQueue{prefix, time.Now()})
	} else if q := s.short.Load(); q != nil && q.prefix == prefix {
		s.short.Store(nil)
	}
}

// markCrowded records that a queue was crowded when the session became first in it.
func (s *session) markCrowded(prefix string) {
	s.crowded.Store(&recentQueue{prefix, time.Now()})
	s.recordLength(prefix, false)
}

// takeCrowded reports whether the queue was recently marked as crowded, and clears the mark.
func (s *session) takeCrowded(prefix string) bool {
	q := s.crowded.Load()
	return q.is(prefix, s.store.contentionWindow) && s.crowded.CompareAndSwap(q, nil)
}

// formerTail returns the entry that the tail of a long queue named just before own was created, or nil if there is none or that is
// unknown. In a burst, many replies to Enter time out, and etcd could not sort the queue for each of them.
func (s *session) formerTail(ctx context.Context, own driver.Entry) *driver.Entry {
	h := own.Handle.(*handle)
	if !h.wroteTail {
		return nil
	}
	resp, err := s.store.readPatiently(ctx, h.created, s.store.tailKey(own.Queue), clientv3.WithRev(h.created-1))
	if err != nil || len(resp.Kvs) == 0 || resp.Kvs[0].Version <= longTailVersion {
		return nil // the caller reads the queue, and reports any lasting error
	}
	return s.store.tailEntry((*pb.RangeResponse)(resp), own.Queue)
}

// stillAhead returns the entry for which own last waited in a long queue, provided that both still exist. An election or a
// reconnect interrupts every waiter, and etcd could not sort the queue for each of them.
func (s *session) stillAhead(ctx context.Context, own driver.Entry) (*driver.Entry, error) {
	h := own.Handle.(*handle)
	awaited := h.awaited.Load()
	if awaited == nil {
		return nil, nil
	}
	resp, err := s.store.read(ctx, s.store.seen.Load(), awaited.key)
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	ahead, ok := s.store.entry(resp.Kvs[0], own.Queue)
	if !ok || ahead.Revision >= own.Revision { // other programs reuse their keys
		return nil, nil
	}
	if exists, err := s.unchanged(ctx, own, s.store.seen.Load(), true); !exists {
		return nil, err
	}
	return &ahead, nil
}

// tailEntry returns the entry that a tail key names, without reading it. It returns nil if the key is missing or
// malformed, because another program may have written it.
func (s *store) tailEntry(tail *pb.RangeResponse, q driver.Queue) *driver.Entry {
	if len(tail.GetKvs()) == 0 || !isEntryID(string(tail.Kvs[0].Value), q) {
		return nil
	}
	kv := tail.Kvs[0]
	h := &handle{key: s.prefix(q) + string(kv.Value)}
	if kv.Version > 1 { // earlier versions of the driver create the tail after the entry
		h.created = kv.ModRevision
	}
	return &driver.Entry{Queue: q, ID: string(kv.Value), Handle: h}
}
