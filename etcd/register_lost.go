package etcd

import (
	"bytes"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A write that is pending when the client leaves a member gets no reply, and that member may still forward it much later. The
// driver therefore sends the same transaction again. At most one copy can match, so a success is final. After a mismatch, no copy
// can match any more, and the key's past versions show whether the first one did.

// A swapFunc sends a transaction, with the same conditions each time. guarded is false if they can match a second time.
type swapFunc func(context.Context) (_ *clientv3.TxnResponse, guarded bool, _ error)

// commitSwap sends a transaction that replaces old with value, among other writes. It repeats one that was cut off, for up to
// requestTimeout. The revision in a successful reply is that of the write.
func (s *store) commitSwap(ctx context.Context, old driver.Entry, value []byte, send swapFunc) (*clientv3.TxnResponse, error) {
	key := s.prefix(old.Queue) + registerID
	if !old.Queue.IsDisposable() {
		if err := s.refreshSeen(ctx, key); err != nil {
			return nil, err
		}
	}
	since := max(s.seen.Load(), int64(old.Version), 1)
	attempt := func() (_ *clientv3.TxnResponse, cutOff bool, _ error) {
		ctx, cancel := s.attemptContext(ctx)
		defer cancel()
		resp, guarded, err := send(ctx)
		if err != nil {
			cutOff = errors.Is(context.Cause(ctx), errAborted) || grpcCode(err) == codes.Unavailable && !isUnproposed(err)
			return nil, cutOff && guarded, s.swapError(ctx, key, old, s.mapError(err))
		}
		s.health.observeQuorum(resp.Header)
		s.observeRevision(resp.Header.Revision)
		return resp, false, nil
	}
	resp, cutOff, lost := attempt()
	if !cutOff {
		return resp, lost
	}
	settle := func() (*clientv3.TxnResponse, error) {
		if err := s.fenceCreation(ctx, old); err != nil {
			return nil, err
		}
		resp, _, err := attempt()
		if err != nil || resp.Succeeded {
			return resp, err
		}
		return lostWrite{s, key, old.Version, value}.outcome(ctx, since, resp)
	}
	backoff := retry.Backoff{Max: readRetryDelay}
	for start := time.Now(); ; {
		resp, err := settle()
		if err == nil {
			return resp, nil
		}
		if isPermanent(err) || errors.Is(err, errUndecidable) || time.Since(start) > s.requestTimeout || retry.Sleep(ctx, backoff.Next()) != nil {
			return nil, lost // a refusal of a later copy says nothing about the first
		}
	}
}

// refreshSeen reads key if the client has been idle for a TTL. The search for a write starts at the last revision that the client
// has seen, which etcd may have compacted by then.
func (s *store) refreshSeen(ctx context.Context, key string) error {
	if time.Since(s.health.createdAt)-time.Duration(s.seenAt.Load()) < s.ttl {
		return nil
	}
	_, err := s.getWithRetry(ctx, func(ctx context.Context) (*clientv3.GetResponse, error) {
		return s.get(ctx, key, clientv3.WithCountOnly())
	})
	return err
}

// fenceCreation writes the tombstone of a register that a pending transaction creates, so that no copy of it matches any more.
// The register may be gone again without a tombstone (see commitWithTombstones), and a second copy would then bring it back.
func (s *store) fenceCreation(ctx context.Context, old driver.Entry) error {
	if old.Version != 0 || old.Queue.IsDisposable() {
		return nil
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	_, err := s.api().Txn(ctx).Then(clientv3.OpPut(s.tombstoneKey(old.Queue), "")).Commit()
	return s.mapError(err)
}

// maxCreationSearch is the maximum number of revisions in which a client looks for a creation.
const maxCreationSearch = 100_000

// A lostWrite replaces a key's version, or its absence, with a value, or deletes the key if the value is nil.
type lostWrite struct {
	store   *store
	key     string
	version uint64
	value   []byte
}

// errUndecidable means that no request can show whether a write was applied.
var errUndecidable = errors.New("the outcome cannot be determined")

// outcome returns a successful reply if the write was applied after the revision since, and otherwise the reply to its last copy.
func (w lostWrite) outcome(ctx context.Context, since int64, mismatch *clientv3.TxnResponse) (*clientv3.TxnResponse, error) {
	if w.version == 0 && mismatch.Header.Revision-since > maxCreationSearch {
		return nil, errUndecidable
	}
	written, err := w.find(ctx, since, mismatch.Header.Revision)
	switch {
	case err != nil:
		return nil, err
	case written == 0:
		return mismatch, nil
	case w.value == nil: // a deletion does not identify its client
		return nil, errUndecidable
	}
	return &clientv3.TxnResponse{Succeeded: true, Header: &pb.ResponseHeader{Revision: written}}, nil
}

// find returns the revision of the write if it is after from and no later than to, and otherwise 0. It reads the key at past
// revisions. A watch would make the server load the changes of all keys, and cannot show that there were none.
func (w lostWrite) find(ctx context.Context, from, to int64) (int64, error) {
	for from < to {
		revisions, versions, err := w.sample(ctx, from, to)
		if err != nil {
			return 0, err
		}
		for i := 1; i < len(revisions); i++ {
			if versions[i-1] != w.version || versions[i] == w.version {
				continue
			}
			if revisions[i] > revisions[i-1]+1 {
				return w.find(ctx, revisions[i-1], revisions[i])
			}
			if own, err := w.isAt(ctx, revisions[i]); own || err != nil {
				return revisions[i], err
			}
		}
		from = revisions[len(revisions)-1]
	}
	return 0, nil
}

// sample reads the key's version at as many revisions as fit into one request, starting with from. A version never returns, so
// they span the whole range. A key can be absent again, so they are consecutive for a creation.
func (w lostWrite) sample(ctx context.Context, from, to int64) (revisions []int64, versions []uint64, err error) {
	ctx, cancel := w.store.attemptContext(ctx)
	defer cancel()
	limit, readSize := w.store.txnLimit.get(), len(w.key)+swapOverhead
	steps := min(int64(min(limit.ops, limit.bytes/readSize))-1, to-from)
	if steps < min(2, to-from) {
		return nil, nil, errUndecidable // the server's request limits are too low
	}
	if w.version == 0 {
		to = from + steps
	}
	var reads []clientv3.Op
	for i := range steps + 1 {
		revisions = append(revisions, from+(to-from)*i/steps)
		reads = append(reads, clientv3.OpGet(w.key, clientv3.WithRev(revisions[i]), clientv3.WithKeysOnly()))
	}
	resp, err := w.store.api().Txn(ctx).Then(reads...).Commit()
	if w.store.txnLimit.lower(err, txnSize{len(reads), len(reads) * readSize}) {
		return w.sample(ctx, from, to)
	} else if err != nil {
		return nil, nil, w.store.mapError(err)
	}
	for _, r := range resp.Responses {
		versions = append(versions, modRevision(r.GetResponseRange().Kvs))
	}
	return revisions, versions, nil
}

// isAt reports whether the key is in the written state at a revision.
func (w lostWrite) isAt(ctx context.Context, revision int64) (bool, error) {
	ctx, cancel := w.store.attemptContext(ctx)
	defer cancel()
	resp, err := w.store.get(ctx, w.key, clientv3.WithRev(revision))
	if err != nil {
		return false, err
	}
	if len(resp.Kvs) == 0 {
		return w.value == nil, nil
	}
	return w.value != nil && bytes.Equal(resp.Kvs[0].Value, w.value), nil
}

// modRevision returns the mod revision in the result of reading one key, or 0 if the key does not exist.
func modRevision(kvs []*mvccpb.KeyValue) uint64 {
	if len(kvs) == 0 {
		return 0
	}
	return uint64(kvs[0].ModRevision)
}
