package zk

import (
	"context"
	"errors"
	"slices"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// DeleteBatch implements driver.BatchDeleter. A transaction succeeds or fails as a whole, so one changed register makes
// DeleteBatch return ErrConflict, and package recipes deletes the registers one by one.
func (s *store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted := make([]bool, len(old))
	members := make([][]any, len(old))
	for i, e := range old {
		dir, err := s.dir(e.Queue)
		if err != nil {
			return deleted, err
		}
		members[i] = withDirRemoval(s.swapOps(dir, e.ID, "", nil), dir)
	}
	for done := 0; done < len(old); {
		n, err := s.deleteTogether(ctx, members[done:])
		if isConflict(err) || errors.Is(err, gozk.ErrNotEmpty) {
			return deleted, driver.ErrConflict
		}
		if err != nil {
			return deleted, opError("delete registers under", s.opts.Root, markRefused(err))
		}
		for end := done + n; done < end; done++ {
			deleted[done] = true
		}
	}
	return deleted, nil
}

// deleteTogether sends the operations of as many members as fit into one transaction, and returns their number.
func (s *store) deleteTogether(ctx context.Context, members [][]any) (n int, err error) {
	err = s.withConnectTimeout(ctx, func(ctx context.Context) error {
		z, err := s.awaitSession(ctx, asIs)
		if err != nil {
			return asInterrupted(err)
		}
		members, want := batch.Fit(members, maxRequestBytes, wire.Size)
		room, err := s.batchRoom(ctx, z, want)
		if err != nil {
			return asInterrupted(err)
		}
		members, _ = batch.Fit(members, room, wire.Size)
		n = len(members)
		_, err = z.multi(ctx, slices.Concat(members...))
		return asInterrupted(err)
	})
	return n, err
}
