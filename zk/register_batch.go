package zk

import (
	"context"
	"errors"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

// DeleteBatch implements driver.BatchDeleter. A transaction succeeds or fails as a whole, so one changed register makes
// DeleteBatch return ErrConflict, and package recipes deletes the registers one by one.
func (s *store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted := make([]bool, len(old))
	var ops []any
	for _, e := range old {
		dir, err := s.dir(e.Queue)
		if err != nil {
			return deleted, err
		}
		ops = append(ops, withDirRemoval(s.swapOps(dir, e.ID, "", nil), dir)...)
	}
	err := s.withConnectTimeout(ctx, func(ctx context.Context) error {
		z, err := s.awaitSession(ctx, asIs)
		if err == nil {
			_, err = z.multi(ctx, ops)
		}
		return asInterrupted(err)
	})
	if isConflict(err) || errors.Is(err, gozk.ErrNotEmpty) {
		return deleted, driver.ErrConflict
	}
	for i := range deleted {
		deleted[i] = err == nil
	}
	return deleted, opError("delete registers under", s.opts.Root, markRefused(err))
}
