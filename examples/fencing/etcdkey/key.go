package main

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
)

var (
	// ErrNotHeld is returned when a write is rejected because the lock was lost or released.
	ErrNotHeld = errors.New("rejected: the lock is not held")
	// ErrStale is returned when a request is rejected because a later holder has presented a
	// larger fencing token. The caller has lost the lock.
	ErrStale = errors.New("rejected: stale fencing token")
)

// WriteHeld writes a key only if the lock is still held. The key must be in the same etcd
// cluster as the lock.
func WriteHeld(ctx context.Context, client *clientv3.Client, hold *recipes.Hold, key, value string) error {
	guard, err := etcd.Guard(hold)
	if err != nil {
		return err
	}
	resp, err := client.Txn(ctx).If(guard).Then(clientv3.OpPut(key, value)).Commit()
	if err == nil && !resp.Succeeded {
		err = ErrNotHeld
	}
	if err != nil {
		return fmt.Errorf("write key %q: %w", key, err)
	}
	return nil
}

// Write writes a key unless a larger fencing token is stored in its companion key. The lock
// can be in any store.
func Write(ctx context.Context, client *clientv3.Client, token uint64, key, value string) error {
	if _, err := fenced(ctx, client, token, key, clientv3.OpPut(key, value)); err != nil {
		return fmt.Errorf("write key %q with token %d: %w", key, token, err)
	}
	return nil
}

// Read returns the value of a key, or "" if the key does not exist. It also stores the token,
// which fences out all earlier holders. The value therefore stays current until the caller or
// a later holder writes it.
func Read(ctx context.Context, client *clientv3.Client, token uint64, key string) (string, error) {
	resp, err := fenced(ctx, client, token, key, clientv3.OpGet(key))
	if err != nil {
		return "", fmt.Errorf("read key %q with token %d: %w", key, token, err)
	}
	for _, kv := range resp.GetResponseRange().Kvs {
		return string(kv.Value), nil
	}
	return "", nil
}

// fenced runs op and stores the token in the companion key, in one transaction. It returns
// ErrStale if a larger token is already stored.
func fenced(ctx context.Context, client *clientv3.Client, token uint64, key string, op clientv3.Op) (*etcdserverpb.ResponseOp, error) {
	fence := key + ".token"
	// etcd has no "<=" operator, and it compares values as strings.
	notLater := clientv3.Compare(clientv3.Value(fence), "<", formatToken(token+1))
	none := clientv3.Compare(clientv3.CreateRevision(fence), "=", 0) // notLater is false for a missing key
	do := []clientv3.Op{clientv3.OpPut(fence, formatToken(token)), op}
	resp, err := client.Txn(ctx).If(notLater).Then(do...).
		Else(clientv3.OpTxn([]clientv3.Cmp{none}, do, nil)).Commit()
	if err != nil {
		return nil, err
	}
	if resp.Succeeded {
		return resp.Responses[1], nil
	}
	if first := resp.Responses[0].GetResponseTxn(); first.Succeeded {
		return first.Responses[1], nil
	}
	return nil, ErrStale
}

// formatToken pads a token to 19 digits, the length of the largest token, so that string order
// matches numeric order.
func formatToken(token uint64) string { return fmt.Sprintf("%019d", token) }
