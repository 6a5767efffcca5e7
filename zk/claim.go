package zk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

var _ driver.Claimer = (*session)(nil)

// firstSequence is the sequence number that the server gives to the first child of a node.
const firstSequence = "0000000000"

// Peek implements driver.Claimer. Each value of a register has its own node, which never changes.
func (s *session) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	dir, err := s.store.dir(seen.Queue)
	if err != nil {
		return driver.Entry{}, err
	}
	caughtUp := s.lastClaim.Load() >= seen.Revision
	node, err := s.zk.get(ctx, dir+"/"+seen.ID)
	if errors.Is(err, gozk.ErrNoNode) && !caughtUp { // the watch may use a server that is ahead of this one
		if err = s.zk.sync(ctx); err == nil {
			node, err = s.zk.get(ctx, dir+"/"+seen.ID)
		}
	}
	switch {
	case errors.Is(err, gozk.ErrNoNode) && s.store.flat.found.Load(): // List also looks for a flat value
		return driver.Entry{}, errors.ErrUnsupported
	case errors.Is(err, gozk.ErrNoNode):
		return driver.Entry{}, driver.ErrConflict
	case err != nil:
		return driver.Entry{}, err
	}
	return entryOf(seen.Queue, seen.ID, node), nil
}

// Claim implements driver.Claimer. The transaction creates the queue's container, which proves that the queue is empty.
func (s *session) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	dir, register, err := s.store.dirs(q, old.Queue)
	if err != nil {
		return own, written, err
	}
	if !s.entering.Begin() {
		return own, written, errSessionClosed
	}
	defer s.entering.End()
	a, budget := &attempt{dir: dir}, s.zk.conn.budget
	if err := budget.reserve(a, s.store.opts.MaxSessionBytes); err != nil {
		return own, written, err
	}
	name := newName(valueMarker) + firstSequence
	created, err := s.commitClaim(ctx, a, s.store.swapOps(register, old.ID, name, value), claim)
	switch {
	case errors.Is(err, driver.ErrConflict), errors.Is(err, driver.ErrOccupied):
		budget.cancel(a)
		return own, written, err
	case err != nil:
		s.addUnresolved(a)
		return own, written, fmt.Errorf("claim item: %w", err)
	}
	budget.commit(a, s, created.path)
	s.lastClaim.Store(created.czxid)
	own = driver.Entry{
		Queue: q, ID: path.Base(created.path), Revision: created.czxid, Version: created.czxid, Session: s.ID(), Value: claim,
		Alone: true, Handle: &ownNode{path: created.path},
	}
	return own, driver.Entry{Queue: old.Queue, ID: name, Revision: created.czxid, Version: created.czxid, Value: value}, nil
}

// commitClaim applies the operations of a swap together with the creation of a queue's first entry, and resolves a
// lost reply. After driver.ErrConflict and driver.ErrOccupied, no entry exists or ever will.
func (s *session) commitClaim(ctx context.Context, a *attempt, swap []any, claim []byte) (createResult, error) {
	c, err := s.sendClaim(ctx, a, swap, claim)
	switch {
	case err != nil:
		return c, err
	case errors.Is(c.err, driver.ErrConflict), errors.Is(c.err, driver.ErrOccupied):
		return c, c.err
	}
	if err := s.zk.checkReply(c.err); err == nil || isPermanent(err) {
		return c, err
	}
	// Enter and Swap take over if the request was lost, because it may be too large for the server.
	node, err := s.resolve(ctx, a)
	if err != nil || node == "" {
		return c, cmp.Or(err, driver.ErrOccupied)
	}
	err = retryUntilReply(ctx, func() error {
		stat, err := s.zk.stat(ctx, node)
		if err == nil {
			c = createResult{path: node, czxid: uint64(stat.Czxid)}
		}
		return err
	})
	if errors.Is(err, gozk.ErrNoNode) {
		err = driver.ErrConflict
	}
	return c, err
}

// sendClaim sends the transaction once. Like sendCreate, it returns an error only if it did not wait for the reply.
func (s *session) sendClaim(ctx context.Context, a *attempt, swap []any, claim []byte) (createResult, error) {
	node, acl := a.dir+"/"+a.nextPrefix()+firstSequence, s.store.aclOf(a.dir)
	ops := append(swap[:len(swap):len(swap)],
		&gozk.CreateRequest{Path: a.dir, Acl: acl, Flags: gozk.FlagContainer},
		&gozk.CreateRequest{Path: node, Data: claim, Acl: acl, Flags: gozk.FlagEphemeral})
	defer s.switchIfUnanswered().Stop()
	return s.awaitCreate(ctx, a, func() createResult {
		results, err := s.zk.conn.lib.Multi(ops...)
		// The swap's last operation has a stat only if the whole transaction was applied. The error can't show that,
		// because go-zookeeper fails to decode the result of creating a container, which comes next.
		if last := len(swap) - 1; last < len(results) && results[last].Stat != nil {
			return createResult{path: node, czxid: uint64(results[last].Stat.Mzxid)}
		}
		switch err = wire.ParseCode(err); {
		case len(results) > 0 && errors.Is(results[0].Error, gozk.ErrNoNode) && !s.store.flat.found.Load(): // Swap can move a flat value
			err = driver.ErrConflict
		case isRefused(err): // usually, the container exists
			err = driver.ErrOccupied
		}
		return createResult{err: err}
	})
}

// Complete implements driver.Claimer. It also deletes both containers. The server removes at most 10,000 empty
// containers a minute, and until it does, they add to every listing of their spaces.
func (s *session) Complete(ctx context.Context, own, old driver.Entry) error {
	dir, register, err := s.store.dirs(own.Queue, old.Queue)
	if err != nil {
		return err
	}
	node, ops := dir+"/"+own.ID, s.store.swapOps(register, old.ID, "", nil)
	for _, p := range []string{register, node, dir} {
		ops = append(ops, &gozk.DeleteRequest{Path: p, Version: anyVersion})
	}
	switch _, err := s.zk.multi(ctx, ops); {
	case isRefused(err): // for example, another worker has just joined the queue
		return driver.ErrConflict
	case err != nil:
		return opError("delete register", register, err)
	}
	s.zk.conn.budget.release(node)
	return nil
}

// dirs returns the paths of the nodes of a queue and a register.
func (s *store) dirs(q, register driver.Queue) (queueDir, registerDir string, err error) {
	if queueDir, err = s.dir(q); err == nil {
		registerDir, err = s.dir(register)
	}
	return queueDir, registerDir, err
}
