package etcd

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An entry's key must never be created twice. A retry, or a copy of the request that arrives late, would
// otherwise bring back an entry that was released or broken: as a ghost that blocks the queue, or at the end of
// the queue under an ID that a predecessor still has in its list of successors.
//
// The entry cannot prove that it existed once it is gone, so each Enter also writes a deduplication key, and is
// conditional on that key's version. The transaction therefore applies at most once, even if the entry is removed.
// A session reuses its keys, and needs one for each concurrent Enter.

// commitOnce applies the operations that create an entry exactly once (see dedup.go), retrying until the outcome is
// known. If an earlier attempt applied them, the reply's Succeeded is false and its first response is a read of key.
func (s *session) commitOnce(ctx context.Context, key string, ops []clientv3.Op) (*clientv3.TxnResponse, error) {
	dedup, seen := s.dedup.take(), s.store.seen.Load()
	ops = append(ops, s.useUp(dedup, ""))
	unsettled := false  // an earlier attempt may have been applied, or may still be
	var rejection error // why etcd rejected a later attempt
	for backoff := (retry.Backoff{}); ; s.store.backOff(ctx, &backoff) {
		start := time.Now()
		attempt, cancel := s.store.attemptContext(ctx)
		resp, err := s.store.api().Txn(attempt).If(clientv3.Compare(clientv3.Version(dedup.key), "=", dedup.version)).
			Then(ops...).Else(clientv3.OpGet(key), clientv3.OpGet(dedup.key)).Commit()
		cancel()
		err = s.store.mapError(err)
		if isAny(err, rpctypes.ErrNoSpace) {
			// The client library may have retried an attempt that was about to time out.
			unsettled = unsettled || time.Since(start) > s.store.requestTimeout/2
			var checkErr error
			if resp, checkErr = s.recheckCommit(ctx, key, dedup); checkErr != nil || !resp.Succeeded {
				err, unsettled = checkErr, true
			}
		}
		rejected := isOversized(err) || isAny(err, rpctypes.ErrPermissionDenied)
		switch {
		case err == nil:
			s.store.health.observeQuorum(resp.Header)
			if err := s.checkCommit(dedup, seen, resp); err != nil || !isAborted(resp, rejection != nil) {
				return resp, err
			}
			return nil, rejection
		case isAny(err, rpctypes.ErrNoSpace) && !unsettled:
			return nil, asRefusal(err)
		case isAny(err, driver.ErrSessionOver, driver.ErrClosed), (rejected || isPermanent(err)) && !unsettled, ctx.Err() != nil:
			return nil, err
		case rejected: // etcd would reject every retry, so use up the key instead
			rejection, ops = err, []clientv3.Op{s.useUp(dedup, abortedValue)}
		}
		unsettled = true
	}
}

// useUp returns the operation that increments the version of a deduplication key.
func (s *session) useUp(dedup dedupKey, value string) clientv3.Op {
	if dedup.version > 0 && s.leases.spreads.Load() { // this costs etcd a read, but saves it from authorizing the lease's keys
		return clientv3.OpPut(dedup.key, value, clientv3.WithIgnoreLease())
	}
	return s.leases.own.put(dedup.key, value)
}

// abortedValue is the value of a deduplication key that was used up without its operations.
const abortedValue = "aborted"

// isAborted reports whether a reply shows that the operations were not applied and never will be. aborting describes the request.
func isAborted(resp *clientv3.TxnResponse, aborting bool) bool {
	if resp.Succeeded {
		return aborting
	}
	return string(resp.Responses[1].GetResponseRange().Kvs[0].Value) == abortedValue
}

// checkCommit validates commitOnce's reply against seen, the latest revision known before the request.
func (s *session) checkCommit(dedup dedupKey, seen int64, resp *clientv3.TxnResponse) error {
	if resp.Succeeded {
		s.dedup.reuse(dedup)
		return s.store.checkRevision(seen, resp.Header.Revision-1) // the transaction itself added one revision
	}
	kvs := resp.Responses[1].GetResponseRange().Kvs
	switch err := s.store.checkRevision(seen, resp.Header.Revision); {
	case err != nil:
		return err
	case len(kvs) == 0:
		return driver.ErrSessionOver // the key was deleted with the lease
	case kvs[0].Version != dedup.version+1:
		return errRestored
	}
	s.dedup.reuse(dedup)
	return nil
}

// dedupKeys is a session's pool of deduplication keys. It is safe for concurrent use.
type dedupKeys struct {
	prefix string

	mu      sync.Mutex
	created int
	idle    map[string]int64 // versions by key
}

// A dedupKey is a key that no other Enter is using, and its version in etcd: 0 if it does not exist yet.
type dedupKey struct {
	key     string
	version int64
}

func (d *dedupKeys) take() dedupKey {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, version := range d.idle {
		delete(d.idle, key)
		return dedupKey{key, version}
	}
	d.created++
	return dedupKey{key: fmt.Sprintf("%s%d", d.prefix, d.created)}
}

// reuse returns a key to the pool after its transaction has been applied. After any other outcome the key must not be
// reused, because a late request could still change its version.
func (d *dedupKeys) reuse(k dedupKey) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle[k.key] = k.version + 1
}

// versions returns the versions of the idle keys.
func (d *dedupKeys) versions() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.idle)
}
