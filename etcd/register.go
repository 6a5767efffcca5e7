package etcd

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// registerID is the last element of a register's key, which has no lease.
const registerID = "value"

// Swap compares the key's last revision, which no later value of the register
// can have. If it is another, the same transaction reads what is there.
func (s *store) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	key := s.prefix(old.Queue) + registerID
	op := clientv3.OpDelete(key)
	if value != nil {
		op = clientv3.OpPut(key, string(value))
	}
	ctx, cancel := s.attempt(ctx)
	defer cancel()
	resp, err := s.client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(old.Version))).
		Then(op).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return driver.Entry{}, s.notSwapped(ctx, key, old, s.failed(err))
	}
	s.see(resp.Header.Revision)
	if !resp.Succeeded {
		present := driver.Entry{Queue: old.Queue}
		for _, kv := range resp.Responses[0].GetResponseRange().Kvs {
			if e, ok := s.entry(kv, old.Queue); ok {
				present = e
			}
		}
		return present, driver.ErrConflict
	}
	revision := uint64(resp.Header.Revision)
	return driver.Entry{
		Queue: old.Queue, ID: registerID, Revision: revision, Version: revision, Value: value,
		Handle: &handle{key: key, created: resp.Header.Revision},
	}, nil
}

// notSwapped tells whether a refusal for want of space means that nothing was written,
// see commitOnce: if the key is as it was.
func (s *store) notSwapped(ctx context.Context, key string, old driver.Entry, refusal error) error {
	if !isAny(refusal, rpctypes.ErrNoSpace) {
		return refusal
	}
	resp, err := s.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", int64(old.Version))).
		Else(clientv3.OpGet(key, clientv3.WithKeysOnly())).Commit()
	if err != nil || !resp.Succeeded {
		return refusal // its outcome is for the caller to find out
	}
	return &driverError{driver.ErrRefused, refusal}
}
