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

var _ batch.Recorder = (*session)(nil)

// EnterAndCheck implements batch.Recorder. The reads follow the create in the pipeline, so they need no sync.
func (s *session) EnterAndCheck(ctx context.Context, q driver.Queue, value []byte, registers []driver.Queue) (own driver.Entry, ahead *driver.Entry, empty []bool, err error) {
	dirs := make([]string, len(registers))
	for i, r := range registers {
		dirs[i], err = s.store.dir(r)
		if err != nil {
			return own, nil, nil, err
		}
	}
	own, ahead, err = s.enter(ctx, q, value, nodeForm{thenStat: dirs},
		func(ctx context.Context, dir string, own *driver.Entry, created createResult) (*driver.Entry, error) {
			empty = nil
			if slices.Equal(created.list.Names, []string{own.ID}) {
				empty = created.childless
			}
			return s.locate(ctx, dir, own, created)
		})
	return own, ahead, empty, err
}

// childless decodes the replies to exists requests, and reports which nodes are missing or have no children. It returns nil if
// any request has failed.
func childless(requests []*wire.Request) (empty []bool) {
	for _, r := range requests {
		stat, err := r.Stat()
		if ignoreNoNode(err) != nil {
			return nil
		}
		empty = append(empty, err != nil || stat.NumChildren == 0)
	}
	return empty
}

// CreateAndLeave implements batch.Recorder. The transaction also creates the register's container, and deletes the queue's.
func (s *session) CreateAndLeave(ctx context.Context, register driver.Queue, value []byte, own driver.Entry) error {
	dir, registerDir, err := s.store.dirs(own.Queue, register)
	if err != nil {
		return err
	}
	node := dir + "/" + own.ID
	ops := []any{&gozk.CreateRequest{Path: registerDir, Acl: s.store.aclOf(registerDir), Flags: gozk.FlagContainer}}
	ops = append(ops, s.store.swapOps(registerDir, "", newName(valueMarker)+firstSequence, value)...)
	ops = withDirRemoval(append(ops, &gozk.DeleteRequest{Path: node, Version: anyVersion}), dir)
	defer s.switchIfUnanswered().Stop()
	for madeParent := false; ; {
		txn := wire.Multi(ops)
		if err := s.zk.sendAll(ctx, txn); err != nil {
			return err
		}
		switch result, err := txn.Outcome(); {
		case !isRefused(err):
			return s.removed(node, s.zk.checkReply(err))
		case result.Failed == 0 && errors.Is(err, gozk.ErrNoNode) && !madeParent:
			madeParent = true
			if s.store.makeNode(ctx, s.zk, path.Dir(registerDir), gozk.FlagPersistent) != nil {
				return batch.ErrDeclined
			}
		default: // for example, another caller has joined the queue
			return batch.ErrDeclined
		}
	}
}
