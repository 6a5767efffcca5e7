package etcd

import (
	"bytes"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A write that is pending when the client leaves a member gets no reply, and that member may still forward it much later. The
// driver therefore sends the same transaction again. At most one copy can match, so a success is final. After a mismatch, no copy
// can match any more, and the key's history shows whether the first one did.

// A swapFunc sends a transaction, with the same conditions each time. guarded is false if they can match a second time.
type swapFunc func(context.Context) (_ *clientv3.TxnResponse, guarded bool, _ error)

// commitSwap sends a transaction that replaces old with value, among other writes. It repeats one that was cut off. The
// revision in a successful reply is that of the write.
func (s *store) commitSwap(ctx context.Context, old driver.Entry, value []byte, send swapFunc) (*clientv3.TxnResponse, error) {
	key, since := s.prefix(old.Queue)+registerID, max(s.seen.Load(), int64(old.Version))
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
	err := s.untilProposed(ctx, func() (err error) {
		resp, _, err = attempt()
		return err
	})
	if err != nil {
		return nil, lost // a refusal of the second copy says nothing about the first
	}
	if resp.Succeeded {
		return resp, nil
	}
	next, err := s.findSuccessor(ctx, old, since)
	switch {
	case err != nil, next != nil && next.Type == mvccpb.Event_DELETE && value == nil: // a deletion does not identify its client
		return nil, lost
	case next != nil && next.Type == mvccpb.Event_PUT && value != nil && bytes.Equal(next.Kv.Value, value):
		return &clientv3.TxnResponse{Succeeded: true, Header: &pb.ResponseHeader{Revision: next.Kv.ModRevision}}, nil
	}
	return resp, nil
}

// findSuccessor returns the change that replaced old after the revision since, or nil if there is none.
func (s *store) findSuccessor(ctx context.Context, old driver.Entry, since int64) (*mvccpb.Event, error) {
	if since == 0 || uint64(s.seen.Load()-since) > s.maxReplay {
		return nil, errors.New("the write is too far back")
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	key := s.prefix(old.Queue) + registerID
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", int64(old.Version))}
	if old.Version == 0 {
		unchanged = append(unchanged, s.notDeletedSince(since, old.Queue)...)
	}
	now, err := s.api().Txn(ctx).If(unchanged...).Else(clientv3.OpGet(key, clientv3.WithRev(since), clientv3.WithKeysOnly())).Commit()
	if err != nil || now.Succeeded || modRevision(now.Responses[0].GetResponseRange().Kvs) != old.Version {
		return nil, err
	}
	stream, err := s.openWatch(ctx, key, "", since+1, true)
	for err == nil {
		var resp *pb.WatchResponse
		resp, err = stream.Recv()
		if len(resp.GetEvents()) > 0 {
			return resp.Events[0], nil
		} else if err == nil {
			err = watchError(resp)
		}
	}
	return nil, err
}

// modRevision returns the mod revision in the result of reading one key, or 0 if the key does not exist.
func modRevision(kvs []*mvccpb.KeyValue) uint64 {
	if len(kvs) == 0 {
		return 0
	}
	return uint64(kvs[0].ModRevision)
}
