package zk

import (
	"context"
	"errors"
	"slices"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// presentNode is the name of a register's marker node. A register with a value has two nodes below its container:
//
//   - The marker, which ensures that only one writer creates the first value. Each swap also writes it, without data,
//     because the reply to a write contains the transaction's zxid and the reply to a create does not.
//   - The value, which gets a new name on each swap. Node versions restart when a register is deleted and recreated,
//     so comparing versions would not be safe.
const presentNode = "present"

// Swap implements driver.Store. One transaction deletes the old value's node and creates the new one. If the session
// ends before the reply arrives, the outcome is unknown, and the caller can read it in the next session.
func (s *store) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	dir, err := s.dir(old.Queue)
	if err != nil {
		return driver.Entry{}, err
	}
	return s.swapOrMove(ctx, dir, old, value)
}

// swapIn replaces the value in the node from with one in the node to. They differ only for a flat register; see flat.go.
func (s *store) swapIn(ctx context.Context, from, to string, old driver.Entry, value []byte) (entry driver.Entry, err error) {
	err = s.withConnectTimeout(ctx, func(ctx context.Context) error {
		z, err := s.prepareSwap(ctx, to, (old.ID == "" || from != to) && value != nil)
		if err == nil {
			entry, err = s.swap(ctx, z, from, to, old, value)
		}
		return asInterrupted(err)
	})
	return entry, err
}

// prepareSwap waits for a session. Before a first value, it also creates the container. That request is safe to retry,
// so it verifies the connection on behalf of the transaction, whose lost reply a work queue's Put can't always resolve.
//
// The transaction can't create the container itself, because go-zookeeper fails to decode the reply.
func (s *store) prepareSwap(ctx context.Context, dir string, first bool) (z *zkSession, err error) {
	err = retryUntilReply(ctx, func() error {
		if z, err = s.zkSession(ctx, false); err == nil {
			err = s.loadSharedACL(ctx, z, dir)
		}
		if err == nil && first {
			if err = s.makeDir(ctx, z, dir); isRefused(err) {
				return nil // the container may exist nonetheless
			}
		}
		return asInterrupted(err)
	})
	return z, err
}

// swap needs no sync, because the leader evaluates the transaction. After a conflict, a read in the same session sees
// the write that caused it.
func (s *store) swap(ctx context.Context, z *zkSession, dir, to string, old driver.Entry, value []byte) (driver.Entry, error) {
	name := newName(valueMarker) + "0000000000"
	ops := s.swapOps(dir, old.ID, name, value)
	if to != dir && value != nil { // the new value comes first, so that a recursive watch never finds the register empty
		ops = s.swapOps(to, "", name, value)
		ops = slices.Insert(ops, len(ops)-1, s.swapOps(dir, old.ID, "", nil)...)
	}
	var stat *gozk.Stat
	var err error
	unpin := z.pin(ctx)
	switch {
	case old.ID == "":
		if stat, err = s.multiInDir(ctx, z, dir, ops); errors.Is(err, wire.QuotaExceeded) {
			z.removeUnusedDir(ctx, dir)
		}
	case value == nil:
		err = z.multiAndRemoveDir(ctx, dir, ops)
	default:
		stat, err = z.multi(ctx, ops)
	}
	unpin() // a read can be repeated on another server
	if isConflict(err) {
		current := currentValue(ctx, z, old.Queue, dir)
		if current.Queue != old.Queue || current.ID != old.ID {
			return current, driver.ErrConflict
		}
		if ops = s.repairOps(ctx, z, dir, old.ID, ops); ops == nil {
			return current, driver.ErrConflict
		}
		stat, err = z.multi(ctx, ops)
	}
	switch {
	case isConflict(err):
		return driver.Entry{}, driver.ErrConflict
	case err != nil:
		return driver.Entry{}, opError("write register", dir, markRefused(err))
	case value == nil:
		return driver.Entry{Queue: old.Queue}, nil
	}
	return driver.Entry{
		Queue: old.Queue, ID: name, Value: value,
		Revision: uint64(stat.Mzxid), Version: uint64(stat.Mzxid), Created: time.UnixMilli(stat.Mtime),
	}, nil
}

// multiInDir runs a transaction that creates nodes in a container, and creates the container whenever it is missing.
func (s *store) multiInDir(ctx context.Context, z *zkSession, dir string, ops []any) (*gozk.Stat, error) {
	for {
		stat, err := z.multi(ctx, ops)
		if !errors.Is(err, gozk.ErrNoNode) {
			return stat, err
		}
		if err := s.makeDir(ctx, z, dir); err != nil {
			return nil, err
		}
	}
}

// multiAndRemoveDir runs a transaction that empties a container, and removes the container with it if possible. By
// default, the server removes only 10,000 empty containers per minute, so they would accumulate.
func (z *zkSession) multiAndRemoveDir(ctx context.Context, dir string, ops []any) error {
	_, err := z.multi(ctx, withDirRemoval(ops, dir))
	if errors.Is(err, gozk.ErrNotEmpty) || errors.Is(err, gozk.ErrNoAuth) {
		_, err = z.multi(ctx, ops)
	}
	return err
}

func withDirRemoval(ops []any, dir string) []any {
	return append(slices.Clip(ops), &gozk.DeleteRequest{Path: dir, Version: anyVersion})
}

// isConflict reports whether a transaction failed because the register was not in the expected state.
func isConflict(err error) bool {
	return errors.Is(err, gozk.ErrNoNode) || errors.Is(err, gozk.ErrNodeExists) || errors.Is(err, gozk.ErrBadVersion)
}

// repairOps adapts ops to a register that has the expected value but is missing one of its two nodes, for example after
// a manual delete. No swap could otherwise succeed again. repairOps returns nil if the register is in any other state.
func (s *store) repairOps(ctx context.Context, z *zkSession, dir, oldName string, ops []any) []any {
	list, err := z.children(ctx, dir)
	if err != nil {
		return nil
	}
	marked, values := slices.Contains(list.Names, presentNode), parseContenders(list.Names, true)
	switch {
	case oldName == "" && marked && len(values) == 0:
		// The container's version lets only one of several concurrent repairs succeed.
		return append([]any{&gozk.SetDataRequest{Path: dir, Version: list.Stat.Version}}, ops[1:]...)
	case oldName != "" && !marked && indexOf(values, oldName) >= 0:
		return append([]any{s.presentOp(dir)}, ops...)
	}
	return nil
}

// currentValue returns the register's entry, or the zero Entry if the read fails.
func currentValue(ctx context.Context, z *zkSession, q driver.Queue, dir string) driver.Entry {
	entries, _, err := newQueueReader(z, q, dir).read(ctx)
	switch {
	case ignoreNoNode(err) != nil:
		return driver.Entry{}
	case len(entries) == 0:
		return driver.Entry{Queue: q}
	}
	return entries[len(entries)-1]
}

func (s *store) swapOps(dir, oldName, newName string, value []byte) []any {
	var ops []any
	present := dir + "/" + presentNode
	if oldName == "" {
		ops = append(ops, s.presentOp(dir))
	} else {
		ops = append(ops, &gozk.DeleteRequest{Path: dir + "/" + oldName, Version: -1})
	}
	if value == nil {
		return append(ops, &gozk.DeleteRequest{Path: present, Version: -1})
	}
	return append(ops,
		&gozk.CreateRequest{Path: dir + "/" + newName, Data: value, Acl: s.aclOf(dir), Flags: gozk.FlagPersistent},
		&gozk.SetDataRequest{Path: present, Version: -1})
}

func (s *store) presentOp(dir string) any {
	return &gozk.CreateRequest{Path: dir + "/" + presentNode, Acl: s.aclOf(dir), Flags: gozk.FlagPersistent}
}

// multi runs a transaction. It returns the stat from the last operation, or the error of the operation that failed.
func (z *zkSession) multi(ctx context.Context, ops []any) (*gozk.Stat, error) {
	return call(ctx, z, func() (stat *gozk.Stat, err error) {
		results, err := z.conn.lib.Multi(ops...)
		for _, r := range results {
			if r.Error != nil && !errors.Is(r.Error, gozk.ErrAPIError) && err == nil {
				err = r.Error
			}
			stat = r.Stat
		}
		return stat, err
	})
}
