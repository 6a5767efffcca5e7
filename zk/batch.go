package zk

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A batch does the work of several calls of Enter or Leave in one transaction. That fails as a whole, and names only the first
// operation that failed. The batch is then sent again without the member that was at fault.

var _ batch.Session = (*session)(nil)

// maxBatchAttempts is how often a batch is sent before its members are declined.
const maxBatchAttempts = 3

// Batches implements batch.Session. A batch needs the pipeline, because go-zookeeper can't decode the result of creating a container.
func (s *session) Batches(q driver.Queue) bool {
	dir, err := s.store.dir(q)
	return err == nil && s.zk.conn.transport != nil && !s.zk.handoffs.contended(dir)
}

// CountEmpty implements batch.Session.
func (s *session) CountEmpty(ctx context.Context, queues []driver.Queue) (int, error) {
	dirs := make([]string, len(queues))
	for i, q := range queues {
		dirs[i], _ = s.store.dir(q) // Batches has accepted it
	}
	stats, err := s.zk.statEach(ctx, dirs)
	if i := slices.IndexFunc(stats, func(stat *gozk.Stat) bool { return stat != nil && stat.NumChildren > 0 }); i >= 0 {
		return i, nil
	}
	return len(stats), err
}

// statEach reads the stats of nodes in one round trip, which it shares with the other requests. The stat of a missing node is nil,
// and that of an unreadable one is zero.
func (z *zkSession) statEach(ctx context.Context, paths []string, others ...*wire.Request) ([]*gozk.Stat, error) {
	requests, stats := existsRequests(paths), make([]*gozk.Stat, len(paths))
	if err := z.sendAll(ctx, slices.Concat(requests, others)...); err != nil {
		return nil, err
	}
	for i, r := range requests {
		var err error
		stats[i], err = r.Stat()
		if errors.Is(err, gozk.ErrNoAuth) {
			stats[i] = new(gozk.Stat)
		} else if ignoreNoNode(err) != nil {
			return nil, z.checkReply(err)
		}
	}
	return stats, nil
}

func existsRequests(paths []string) []*wire.Request {
	requests := make([]*wire.Request, len(paths))
	for i, p := range paths {
		requests[i] = wire.Exists(p)
	}
	return requests
}

// sendAll sends requests in one write, and waits for their replies. It returns batch.ErrDeclined if there is no pipeline.
func (z *zkSession) sendAll(ctx context.Context, requests ...*wire.Request) error {
	p := z.conn.pipeline()
	if p == nil {
		return batch.ErrDeclined
	}
	return z.await(ctx, p.Send(&z.conn.calls, requests...))
}

// fitBatch returns the prefix of members that a transaction can carry, given the operations of each.
func fitBatch[T any](ctx context.Context, s *session, members []T, ops func(T) []any) ([]T, error) {
	size := func(m T) int { return wire.Size(ops(m)) }
	prefix, want := batch.Fit(members, maxRequestBytes, size)
	room, err := s.store.batchRoom(ctx, s.zk, want)
	if room < want {
		prefix, _ = batch.Fit(prefix, room, size)
	}
	return prefix, err
}

// A newcomer is a member of EnterBatch.
type newcomer struct {
	attempt
	entry   driver.Entry
	outcome batch.Entered // nil unless a node may exist
	lastOp  int           // the index of the operation that creates the node
	listing *wire.Request // follows the transaction; nil if that creates the container
}

// EnterBatch implements batch.Session.
func (s *session) EnterBatch(ctx context.Context, entries []driver.Entry) ([]batch.Entered, error) {
	members := make([]*newcomer, len(entries))
	for i, e := range entries {
		dir, _ := s.store.dir(e.Queue) // Batches has accepted it
		members[i] = &newcomer{attempt: attempt{dir: dir, marking: true}, entry: e}
	}
	anyPrefix := newPrefix()
	members, err := fitBatch(ctx, s, members, func(m *newcomer) []any { return s.enterOps(&m.attempt, anyPrefix, m.entry.Value, true) })
	if err != nil {
		return nil, err
	}
	budget := s.zk.conn.budget
	pending := slices.DeleteFunc(slices.Clone(members), func(m *newcomer) bool {
		return budget.reserve(&m.attempt, s.store.opts.MaxSessionBytes) != nil
	})
	for try := 0; try < maxBatchAttempts && len(pending) > 1; try++ {
		pending = s.enterTogether(ctx, pending)
	}
	outcomes := make([]batch.Entered, len(members))
	for i, m := range members {
		outcomes[i] = m.outcome
		if m.outcome == nil { // Enter reports the reason, if it lasts
			budget.cancel(&m.attempt)
			outcomes[i] = batch.Failed(batch.ErrDeclined)
		}
	}
	return outcomes, nil
}

// enterOps returns the operations that create an attempt's node, which is the last of them.
func (s *session) enterOps(a *attempt, prefix string, value []byte, withDir bool) (ops []any) {
	acl := s.store.aclOf(a.dir)
	if withDir {
		ops = append(ops, &gozk.CreateRequest{Path: a.dir, Acl: acl, Flags: gozk.FlagContainer})
	}
	return append(ops, &gozk.CreateRequest{Path: a.dir + "/" + prefix, Data: value, Acl: acl, Flags: a.flags()})
}

// enterTogether sends one transaction for members, and sets their outcomes unless it was certainly not applied. In that case, it
// returns the members that are worth another attempt.
func (s *session) enterTogether(ctx context.Context, members []*newcomer) (again []*newcomer) {
	members, ops := s.planEnter(ctx, members)
	if len(members) == 0 {
		return nil
	}
	txn, result := wire.Multi(ops), wire.Outcome{Failed: -1}
	requests := []*wire.Request{txn}
	for _, m := range members {
		if m.listing != nil {
			requests = append(requests, m.listing)
		}
	}
	defer s.switchIfUnanswered().Stop()
	err := s.zk.sendAll(ctx, requests...)
	if err == nil {
		result, err = txn.Outcome()
	}
	if result.Failed >= 0 && isRefused(err) {
		culprit := slices.IndexFunc(members, func(m *newcomer) bool { return m.lastOp >= result.Failed })
		return s.afterRefusal(ctx, members, culprit, err)
	}
	if errors.Is(err, batch.ErrDeclined) || isRefused(err) {
		return nil
	}
	applied := s.zk.checkReply(err) == nil
	for _, m := range members {
		var created createResult
		if applied {
			created = m.result(result.Paths[m.lastOp], txn.Zxid())
		}
		m.outcome = func(ctx context.Context) (driver.Entry, *driver.Entry, error) { return s.finishMember(ctx, m, created) }
	}
	return nil
}

// planEnter reads the members' containers, and returns the members that fit into the quotas and their operations. It returns none
// if the read fails.
func (s *session) planEnter(ctx context.Context, members []*newcomer) (_ []*newcomer, ops []any) {
	dirs, quotas := make([]string, len(members)), quotaRequests(s.store.spacePath(driver.SpaceLock))
	for i, m := range members {
		dirs[i] = m.dir
	}
	stats, err := s.zk.statEach(ctx, dirs, quotas...)
	if err != nil {
		return nil, nil
	}
	room := readHeadroom(quotas)
	for i, m := range members {
		own := s.enterOps(&m.attempt, m.nextPrefix(), m.entry.Value, stats[i] == nil)
		if !room.take(len(own), len(m.entry.Value)) {
			return members[:i], ops
		}
		ops = append(ops, own...)
		m.lastOp, m.listing = len(ops)-1, nil
		if stats[i] != nil {
			m.listing = wire.Children(m.dir)
		}
	}
	return members, ops
}

// afterRefusal returns the members to send again after an operation of members[culprit] has failed.
func (s *session) afterRefusal(ctx context.Context, members []*newcomer, culprit int, err error) []*newcomer {
	switch m := members[culprit]; {
	case errors.Is(err, gozk.ErrNodeExists), errors.Is(err, gozk.ErrNoNode) && m.listing != nil:
		return members // the container was created or deleted since it was read
	case errors.Is(err, gozk.ErrNoNode) && s.store.makeNode(ctx, s.zk, path.Dir(m.dir), gozk.FlagPersistent) == nil:
		return members
	}
	return slices.Delete(members, culprit, culprit+1)
}

// result returns what an applied transaction shows about the member.
func (m *newcomer) result(node string, zxid int64) createResult {
	if m.listing == nil {
		return createdWithDir(node, zxid)
	}
	list, _ := m.listing.Listing() // on failure, locate lists the queue again
	return createResult{path: node, czxid: uint64(zxid), list: list}
}

// finishMember is the outcome of a member whose transaction was sent. created is zero if the reply was lost.
func (s *session) finishMember(ctx context.Context, m *newcomer, created createResult) (driver.Entry, *driver.Entry, error) {
	if created.path == "" {
		node, err := s.resolve(ctx, &m.attempt)
		if node == "" {
			if err == nil {
				s.zk.conn.budget.cancel(&m.attempt)
			}
			return driver.Entry{}, nil, cmp.Or(err, batch.ErrDeclined)
		}
		created = createResult{path: node, resolved: true}
	}
	s.zk.conn.budget.commit(&m.attempt, s, created.path)
	own, ahead, err := s.finishEnter(ctx, m.entry, created, s.locate, &retry.Backoff{Max: maxBackoff})
	if errors.Is(err, errUnlisted) {
		err = batch.ErrDeclined
	}
	return own, ahead, err
}

// A leaver is a member of LeaveBatch.
type leaver struct {
	index int
	node  string
	ops   []any
}

// LeaveBatch implements batch.Session.
func (s *session) LeaveBatch(ctx context.Context, own []driver.Entry) ([]error, error) {
	members := make([]leaver, len(own))
	for i, e := range own {
		dir, _ := s.store.dir(e.Queue) // Batches has accepted it
		node := dir + "/" + e.ID
		members[i] = leaver{i, node, s.store.releaseOps(node, anyVersion)}
	}
	members, err := fitBatch(ctx, s, members, func(m leaver) []any { return m.ops })
	if err != nil {
		return nil, err
	}
	outcomes := slices.Repeat([]error{batch.ErrDeclined}, len(members)) // Leave reports the reason for a refusal
	for try := 0; try < maxBatchAttempts && len(members) > 1; try++ {
		var ops []any
		for _, m := range members {
			ops = append(ops, m.ops...)
		}
		txn := wire.Multi(ops)
		if err := s.zk.sendAll(ctx, txn); err != nil {
			return nil, err
		}
		result, err := txn.Outcome()
		if result.Failed >= 0 && isRefused(err) {
			culprit := result.Failed / len(members[0].ops)
			members = slices.Delete(members, culprit, culprit+1)
			continue
		}
		if isRefused(err) {
			break
		}
		if err := s.zk.checkReply(err); err != nil {
			return nil, err
		}
		for _, m := range members {
			outcomes[m.index] = s.removed(m.node, nil)
			s.recordLeft(own[m.index])
		}
		break
	}
	return outcomes, nil
}
