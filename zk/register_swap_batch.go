package zk

import (
	"context"
	"errors"
	"path"
	"slices"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

var _ batch.Store = (*store)(nil)

// maxSwapAttempts limits the transactions of one SwapBatch. Each fails if a register changes after it was listed.
const maxSwapAttempts = 3

// A batchedSwap is a member of SwapBatch.
type batchedSwap struct {
	dir     string
	flatDir string // "" if the register cannot be flat
	ops     []any  // the first creates the container
	bytes   int    // of ops
	hasDir  bool
	matches bool
}

// SwapBatch implements batch.Store. A transaction fails as a whole, so SwapBatch first lists the registers, and omits those that
// don't match. It needs the pipeline, because go-zookeeper can't decode the reply to a transaction that creates containers.
func (s *store) SwapBatch(ctx context.Context, swaps []batch.Swap) (applied []bool, err error) {
	if s.userConn != nil {
		return nil, errors.ErrUnsupported
	}
	swaps = batch.Ascending(swaps)
	members, err := s.encodeSwaps(ctx, swaps)
	if err != nil {
		return nil, err
	}
	err = s.withConnectTimeout(ctx, func(ctx context.Context) (err error) {
		for range maxSwapAttempts {
			if applied, err = s.swapBatchOnce(ctx, swaps, members); !isConflict(err) {
				return asInterrupted(err)
			}
		}
		return batch.ErrDeclined
	})
	if isRefused(err) { // single swaps add the items that fit into a quota, need fewer permissions, and explain their errors
		return nil, errors.ErrUnsupported
	}
	return applied, opError("write registers under", s.spacePath(driver.SpaceItem), err)
}

// encodeSwaps returns the operations for as many swaps as any request can have.
func (s *store) encodeSwaps(ctx context.Context, swaps []batch.Swap) (members []batchedSwap, _ error) {
	for size := 0; len(members) < len(swaps) && size < s.requestLimit.most(); {
		swap := swaps[len(members)]
		dir, err := s.dir(swap.Old.Queue)
		if err != nil {
			return nil, err
		}
		flatDir, err := s.flatDir(ctx, swap.Old.Queue)
		if err != nil {
			return nil, err
		}
		container := &gozk.CreateRequest{Path: dir, Acl: s.aclOf(dir), Flags: gozk.FlagContainer}
		ops := append([]any{container}, s.swapOps(dir, swap.Old.ID, newName(valueMarker)+"0000000000", swap.Value)...)
		m := batchedSwap{dir: dir, flatDir: flatDir, ops: ops, bytes: wire.Size(ops)}
		members, size = append(members, m), size+m.bytes
	}
	return members, nil
}

// swapBatchOnce lists the registers, and sends at most one transaction.
func (s *store) swapBatchOnce(ctx context.Context, swaps []batch.Swap, members []batchedSwap) ([]bool, error) {
	var z *zkSession
	var listed []batchedSwap
	err := retryUntilReply(ctx, func() (err error) { // as in prepareSwap, these requests also verify the connection
		if z, err = s.zkSession(ctx, false); err == nil {
			listed, err = s.listBatch(ctx, z, swaps, members)
		}
		return asInterrupted(err)
	})
	if err != nil {
		return nil, err
	}
	defer z.pin(ctx)()
	p := z.conn.pipeline()
	if len(listed) == 0 || p == nil {
		return nil, batch.ErrDeclined
	}
	var ops []any
	applied := batch.InOrder(swaps[:len(listed)], func(i int) bool {
		switch m := listed[i]; {
		case m.matches && m.hasDir:
			ops = append(ops, m.ops[1:]...)
		case m.matches:
			ops = append(ops, m.ops...)
		}
		return listed[i].matches
	})
	if len(ops) == 0 {
		return applied, nil
	}
	multi := wire.Multi(ops)
	if err := z.await(ctx, p.Send(&z.conn.calls, multi)); err != nil {
		return applied, err
	}
	_, err = multi.Applied()
	return applied, z.checkReply(err)
}

// listBatch returns a prefix of members, with the state of their registers. It ends before a member that is damaged, flat or doesn't fit
// into the request or a quota, and is empty while the session has no pipeline.
func (s *store) listBatch(ctx context.Context, z *zkSession, swaps []batch.Swap, members []batchedSwap) ([]batchedSwap, error) {
	members, err := s.fitRequest(ctx, z, members)
	p := z.conn.pipeline()
	if err != nil || len(members) == 0 || p == nil {
		return nil, err
	}
	// Without the sync, a lagging server could list an item that a worker has finished, and a new one with its ID would be skipped.
	sync, quotas := wire.Sync(z.root), quotaRequests(s.spacePath(driver.SpaceItem))
	requests, parents := append([]*wire.Request{sync}, quotas...), map[string]*wire.Request{}
	listings, flat := make([]*wire.Request, len(members)), make([]*wire.Request, len(members))
	for i, m := range members {
		if parent := path.Dir(m.dir); parents[parent] == nil {
			parents[parent] = wire.Get(parent)
			requests = append(requests, parents[parent])
		}
		if m.flatDir != "" {
			flat[i] = wire.Children(m.flatDir)
			requests = append(requests, flat[i])
		}
		listings[i] = wire.Children(m.dir)
	}
	if err := z.await(ctx, p.Send(&z.conn.calls, append(requests, listings...)...)); err != nil {
		return nil, err
	}
	if _, err := sync.Path(); err != nil {
		return nil, z.checkReply(err)
	}
	for parent, request := range parents {
		if _, err := request.Node(); errors.Is(err, gozk.ErrNoNode) {
			if err := s.makeNode(ctx, z, parent, gozk.FlagPersistent); err != nil {
				return nil, err
			}
		}
	}
	room := readHeadroom(quotas)
	for i, request := range listings {
		list, err := request.Listing()
		if ignoreNoNode(err) != nil {
			return nil, z.checkReply(err)
		}
		name, intact := valueName(list.Names)
		members[i].hasDir, members[i].matches = err == nil, name == swaps[i].Old.ID
		switch fits := !members[i].matches || room.takeSwap(swaps[i]); {
		case !fits && i == 0:
			return nil, wire.QuotaExceeded
		case !fits, !intact, flat[i] != nil && !isEmpty(flat[i]):
			return members[:i], nil
		}
	}
	return members, nil
}

// isEmpty reports whether a listing has found that its node has no children.
func isEmpty(listing *wire.Request) bool {
	list, err := listing.Listing()
	return ignoreNoNode(err) == nil && len(list.Names) == 0
}

// fitRequest returns the longest prefix of members that the server accepts in one request. It may be empty.
func (s *store) fitRequest(ctx context.Context, z *zkSession, members []batchedSwap) ([]batchedSwap, error) {
	size := func(m batchedSwap) int { return m.bytes }
	members, want := batch.Fit(members, maxRequestBytes, size)
	if len(members) == 1 { // not worth a trial
		want = 0
	}
	room, err := s.batchRoom(ctx, z, want)
	if members, want = batch.Fit(members, room, size); want > room {
		return nil, err
	}
	return members, err
}

// valueName returns the name of the value among a register's nodes, or "" if it is empty. Only Swap can repair a register that is
// not intact.
func valueName(nodes []string) (name string, intact bool) {
	marked, values := slices.Contains(nodes, presentNode), parseContenders(nodes, true)
	if marked && len(values) == 1 {
		return values[0].name, true
	}
	return "", !marked && len(values) == 0
}
