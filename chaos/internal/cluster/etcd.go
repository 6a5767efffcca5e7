//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

type etcdStore struct {
	addrs  []string
	client *clientv3.Client
}

func newEtcdStore(addrs []string) (*etcdStore, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, DialTimeout: statusTimeout, Logger: zap.NewNop()})
	return &etcdStore{addrs, client}, err
}

func (e *etcdStore) isLeader(ctx context.Context, i int) (bool, error) {
	status, err := e.client.Status(ctx, e.addrs[i])
	switch {
	case err != nil:
		return false, err
	case status.Leader == 0:
		return false, errors.New("no known leader")
	}
	return status.Leader == status.Header.MemberId, nil
}

// checkReplication returns an error unless every member soon applies what any of them has committed so far.
func (e *etcdStore) checkReplication(ctx context.Context) error {
	const maxLag = 200 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var committed uint64
	for _, addr := range e.addrs {
		status, err := e.client.Status(ctx, addr)
		if err != nil {
			return err
		}
		committed = max(committed, status.RaftIndex)
	}
	retry.Sleep(ctx, maxLag)
	for _, addr := range e.addrs {
		status, err := e.client.Status(ctx, addr)
		if err != nil {
			return err
		}
		if status.RaftAppliedIndex < committed {
			return fmt.Errorf("%s is %d entries behind", addr, committed-status.RaftAppliedIndex)
		}
	}
	return nil
}

func (e *etcdStore) version(ctx context.Context, i int) (string, error) {
	status, err := e.client.Status(ctx, e.addrs[i])
	if err != nil {
		return "", err
	}
	return "etcd " + status.Version, nil
}

// expire revokes the etcd lease with the given hexadecimal ID.
func (e *etcdStore) expire(ctx context.Context, session string) error {
	id, err := strconv.ParseInt(session, 16, 64)
	if err != nil {
		return err
	}
	_, err = e.client.Revoke(ctx, clientv3.LeaseID(id))
	return err
}

// Compact compacts etcd's revision history. On other stores, it returns [ErrUnsupported].
func (a *Admin) Compact(ctx context.Context) error {
	e, ok := a.store.(*etcdStore)
	if !ok {
		return ErrUnsupported
	}
	got, err := e.client.Get(ctx, "compaction")
	if err != nil {
		return err
	}
	_, err = e.client.Compact(ctx, got.Header.Revision, clientv3.WithCompactPhysical())
	return err
}

// leftovers lists the keys that have a lease, the work queue items, and the leases.
func (e *etcdStore) leftovers(ctx context.Context, root string) ([]string, error) {
	keys, err := e.client.Get(ctx, root+"/", clientv3.WithPrefix()) // WithKeysOnly would omit the lease IDs
	if err != nil {
		return nil, err
	}
	var left []string
	for _, kv := range keys.Kvs {
		key := string(kv.Key)
		if name, isItem := strings.CutPrefix(key, root+"/item/"); kv.Lease != 0 || isItem && !strings.HasPrefix(name, "!") { // not a tombstone
			left = append(left, key)
		}
	}
	leases, err := e.client.Leases(ctx)
	if err != nil {
		return nil, err
	}
	const stopwatchLease, markLease = 0x6c6f636b63746c, 0x6c6f636b63746d // permanent; see package etcd
	for _, l := range leases.Leases {
		if l.ID != stopwatchLease && l.ID != markLease {
			left = append(left, fmt.Sprintf("lease %x", int64(l.ID)))
		}
	}
	return left, nil
}

// NotifiesSuccessors reports whether a holder on etcd has notified a successor, by writing to its session's key.
func (a *Admin) NotifiesSuccessors(ctx context.Context, root string) bool {
	e, ok := a.store.(*etcdStore)
	if !ok {
		return false
	}
	sessions, err := e.client.Get(ctx, root+"/session/", clientv3.WithPrefix())
	return err == nil && slices.ContainsFunc(sessions.Kvs, func(kv *mvccpb.KeyValue) bool { return len(kv.Value) > 0 })
}

func (e *etcdStore) close() error { return e.client.Close() }
