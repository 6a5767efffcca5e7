package etcd

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ batch.Recorder = (*session)(nil)

// EnterAndCheck implements batch.Recorder. The transaction that creates the entry also counts the registers' keys.
func (s *session) EnterAndCheck(ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue) (own driver.Entry, ahead *driver.Entry, empty []bool, err error) {
	counts := make([]clientv3.Op, len(registers))
	for i, r := range registers {
		counts[i] = clientv3.OpGet(s.store.prefix(r)+registerID, clientv3.WithCountOnly())
	}
	own, ahead, replies, err := s.enter(ctx, q, value, "", counts)
	if isOversized(err) || errors.Is(err, driver.ErrDenied) { // the entry alone may be acceptable
		own, ahead, err = s.Enter(ctx, q, value)
		return own, ahead, nil, err
	}
	if own.Alone {
		for _, r := range replies {
			empty = append(empty, r.GetResponseRange().Count == 0)
		}
	}
	return own, ahead, empty, err
}

// CreateAndLeave implements batch.Recorder. The register's key makes a late copy of the request fail.
func (s *session) CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error {
	h, key := own.Handle.(*handle), s.store.prefix(register)+registerID
	ops := []clientv3.Op{clientv3.OpPut(key, string(value)), clientv3.OpDelete(h.key)}
	if h.dropsTail() {
		ops = append(ops, clientv3.OpDelete(s.store.tailKey(own.Queue)))
	}
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	resp, err := s.store.api().Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(ops...).Commit()
	if err != nil {
		return s.store.mapError(err)
	}
	s.store.health.observeQuorum(resp.Header)
	s.store.observeRevision(resp.Header.Revision)
	if !resp.Succeeded {
		return batch.ErrDeclined
	}
	s.forget(own)
	return nil
}
