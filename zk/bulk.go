package zk

import (
	"cmp"
	"context"
	"errors"
	"slices"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// A batch of reads starts with firstBatchOps nodes and grows to maxBatchOps. It shrinks if the nodes are large, to
	// keep most replies below targetReplyBytes.
	firstBatchOps    = 16
	maxBatchOps      = 256
	targetReplyBytes = 1 << 20
	// maxRequestBytes limits the paths in one request. A server closes the connection on a request over jute.maxbuffer.
	maxRequestBytes = 128 << 10
	// maxCatchUpAttempts limits the syncs that wait for one server to catch up with another.
	maxCatchUpAttempts = 8
)

var errServerBehind = errors.New("the server lags behind another server of the ensemble")

// A batchReader reads many nodes in few requests. Use separate ones for listings and values, whose sizes are unrelated.
type batchReader struct {
	conn *wire.TreeConn
	size int // the number of nodes in the next request
}

func newBatchReader(conn *wire.TreeConn) batchReader { return batchReader{conn, firstBatchOps} }

// read runs ops in order and stores their results, including their errors.
func (r *batchReader) read(ctx context.Context, ops []wire.ReadOp) error {
	for len(ops) > 0 {
		batch := limitBatch(ops[:min(r.size, len(ops))])
		ops = ops[len(batch):]
		bytes, err := r.conn.MultiRead(ctx, batch)
		if err != nil {
			return err
		}
		r.size = max(1, min(max(r.size, 2*len(batch)), maxBatchOps, targetReplyBytes*len(batch)/bytes))
	}
	return nil
}

// list lists the children of each node in dirs.
func (r *batchReader) list(ctx context.Context, dirs ...string) ([]wire.ReadOp, error) {
	ops := make([]wire.ReadOp, len(dirs))
	for i, dir := range dirs {
		ops[i] = wire.ReadOp{Path: dir, List: true}
	}
	return ops, r.read(ctx, ops)
}

// limitBatch returns the longest prefix of ops whose paths fit in maxRequestBytes, but at least one operation.
func limitBatch(ops []wire.ReadOp) []wire.ReadOp {
	size := 0
	for i, o := range ops {
		size += len(o.Path)
		if size > maxRequestBytes && i > 0 {
			return ops[:i]
		}
	}
	return ops
}

// firstError returns the first error in ops. A missing node is not an error.
func firstError(ops []wire.ReadOp) error {
	for _, o := range ops {
		if o.Err != nil && !errors.Is(o.Err, wire.NoNode) {
			return o.Err
		}
	}
	return nil
}

// listInBulk reads the given queues, and those in scope in the given folders, on a side connection. It also returns the
// queues that it left for a queueReader.
//
// The two connections can be attached to different servers, and a sync alone does not order their reads (see
// freshness). The side connection therefore first catches up with the session's, and afterward the session's
// catches up with it, as if the session had done the reading.
func (s *store) listInBulk(ctx context.Context, z *zkSession, scope driver.Scope, folders []folder, queues []queueNode) (entries []driver.Entry, rest []queueNode, err error) {
	slot := &s.spaceSide
	if s.rootSide.inUse() {
		slot = &s.rootSide
	}
	side, err := slot.acquire(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	defer side.release()
	syncSide := func(ctx context.Context) (int64, error) { return side.conn.Sync(ctx, s.opts.Root) }
	if err := catchUp(ctx, syncSide, z.syncZxid); err != nil {
		return nil, nil, err
	}
	b := bulkList{firstOnly: scope.First, listings: newBatchReader(side.conn), values: newBatchReader(side.conn)}
	found, err := s.listQueues(ctx, &b.listings, scope, folders...)
	if err != nil {
		return nil, nil, err
	}
	queues = append(queues, found...)
	for chunk := range slices.Chunk(queues, maxBatchOps) {
		if err := b.read(ctx, chunk); err != nil {
			return nil, nil, err
		}
	}
	return b.entries, b.rest, catchUp(ctx, z.syncZxid, syncSide)
}

// listQueues returns the queues in scope in the given folders.
func (s *store) listQueues(ctx context.Context, r *batchReader, scope driver.Scope, folders ...folder) (queues []queueNode, _ error) {
	found, err := r.list(ctx, pathsOf(folders)...)
	if err = cmp.Or(err, firstError(found)); err != nil {
		return nil, err
	}
	for i, f := range folders {
		queues = append(queues, s.queuesIn(f, found[i].Names, scope)...)
	}
	return queues, nil
}

// catchUp returns once one server has applied every transaction that another has. Each function syncs a connection and
// returns the zxid of its server.
func catchUp(ctx context.Context, behind, ahead func(context.Context) (int64, error)) error {
	want, err := ahead(ctx)
	if err != nil {
		return err
	}
	backoff := retry.Backoff{Max: maxBackoff}
	for range maxCatchUpAttempts {
		if got, err := behind(ctx); err != nil || got >= want {
			return err
		}
		backoff.Wait(ctx)
	}
	return errServerBehind
}

// syncZxid is like sync, and returns the last zxid that the server has applied. It fails while the session is
// reconnecting, because only the pipeline reveals that zxid.
func (z *zkSession) syncZxid(ctx context.Context) (int64, error) {
	req := wire.Sync(z.root)
	decode := func(r *wire.Request) (int64, error) {
		_, err := r.Path()
		return r.Zxid(), err
	}
	return roundTrip(ctx, z, req, decode, func() (int64, error) { return 0, gozk.ErrConnectionClosed })
}

// A bulkList collects the result of listInBulk. It handles the common case, in which every listed entry can still be
// read. Such a result omits no listed entry, so it has the order that [queueReader.read] describes. A queue that
// changes in between, or that has unreadable entries, is left for a queueReader.
type bulkList struct {
	firstOnly        bool
	listings, values batchReader

	entries []driver.Entry
	rest    []queueNode
}

// read lists the queues and then reads their entries.
func (b *bulkList) read(ctx context.Context, queues []queueNode) error {
	dirs := make([]string, len(queues))
	for i, q := range queues {
		dirs[i] = q.dir
	}
	listed, err := b.listings.list(ctx, dirs...)
	if err != nil {
		return err
	}
	var ops []wire.ReadOp
	contenders := make([][]contender, len(queues))
	for i, q := range queues {
		if firstError(listed[i:i+1]) != nil {
			b.rest = append(b.rest, q)
		}
		contenders[i] = parseContenders(listed[i].Names, q.IsRegister())
		if b.firstOnly && !ambiguous(contenders[i]) {
			contenders[i] = contenders[i][:min(1, len(contenders[i]))]
		}
		for _, c := range contenders[i] {
			ops = append(ops, wire.ReadOp{Path: dirs[i] + "/" + c.name})
		}
	}
	if err := b.values.read(ctx, ops); err != nil {
		return err
	}
	for i, q := range queues {
		n := len(contenders[i])
		b.add(q, contenders[i], ops[:n])
		ops = ops[n:]
	}
	return nil
}

// add records one queue, given the result of reading each of its entries.
func (b *bulkList) add(q queueNode, contenders []contender, ops []wire.ReadOp) {
	if slices.ContainsFunc(ops, func(o wire.ReadOp) bool { return o.Err != nil }) {
		b.rest = append(b.rest, q)
		return
	}
	start := len(b.entries)
	for i, c := range contenders {
		b.entries = append(b.entries, entryOf(q.Queue, c.name, ops[i].Node))
	}
	slices.SortFunc(b.entries[start:], func(a, b driver.Entry) int { return cmp.Compare(a.Revision, b.Revision) })
}
