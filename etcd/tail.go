package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A long queue has a key beside it, its tail, with the ID of the last entry, so that entering does
// not get slower with the length. It is a hint: whoever waits for the wrong entry looks at the
// queue when that is gone. So it doesn't matter that another may have entered meanwhile.

// replaceTail is the part of a transaction that joins a long queue: if there is a
// tail, it reads who that is, and notes the entry in its place.
func (s *session) replaceTail(q driver.Queue, id string) clientv3.Op {
	tail := s.store.tail(q)
	return clientv3.OpTxn(
		[]clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(tail), ">", 0)},
		[]clientv3.Op{clientv3.OpGet(tail), clientv3.OpPut(tail, id, clientv3.WithLease(s.lease))},
		nil)
}

// Who enters the same queue again and finds it short each time leaves the tail out of the transaction, which spares the
// service a tenth of the work. If the queue has got a tail meanwhile, that then names an earlier entry than the last:
// who enters next waits for that one, and looks at the queue when it is gone. Who finds the queue long has the tail in
// the next transaction again.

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

// previousTail is the ID that replaceTail has replaced, or "" if there was none, or the tail was left out. created is the
// revision of that entry, or 0 if noteTail has named it later. Another program may have written anything there.
func previousTail(resp *clientv3.TxnResponse, q driver.Queue) (id string, created int64) {
	if len(resp.Responses) < 4 {
		return "", 0
	}
	txn := resp.Responses[3].GetResponseTxn()
	if txn == nil || !txn.Succeeded {
		return "", 0
	}
	kv := txn.Responses[0].GetResponseRange().Kvs[0]
	switch id := string(kv.Value); {
	case !isEntry(id, q):
		return "", 0
	case kv.Version == 1:
		return id, 0
	default:
		return id, kv.ModRevision
	}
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
