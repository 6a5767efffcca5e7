package memory

import (
	"context"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// DeleteBatch implements driver.BatchDeleter.
func (s *store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	var deleted []bool
	if err := s.link.call(ctx, func() { deleted = s.server.deleteBatch(s.root, old) }); err != nil {
		return make([]bool, len(old)), err
	}
	return deleted, nil
}

// deleteBatch deletes the registers that still match their entries, in one commit.
func (s *Server) deleteBatch(root string, old []driver.Entry) []bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.counts.Commits++
	deleted := make([]bool, len(old))
	for i, e := range old {
		if q := s.queues[queueKey{root, e.Queue}]; q != nil && q.entries[0] == e.Handle {
			s.drop(q.entries[0])
			deleted[i] = true
		}
	}
	return deleted
}

// SwapBatch implements batch.Store. The items share a revision, as on etcd and ZooKeeper.
func (s *store) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	swaps = batch.Ascending(swaps)
	var applied []bool
	if err := s.link.call(ctx, func() { applied = s.server.swapBatch(s.root, swaps) }); err != nil {
		return make([]bool, len(swaps)), err
	}
	return applied, nil
}

func (s *Server) swapBatch(root string, swaps []batch.Swap) []bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.counts.Commits++
	return batch.InOrder(swaps, func(i int) bool {
		key := queueKey{root, swaps[i].Old.Queue}
		current := s.register(key)
		if before, _ := swaps[i].Old.Handle.(*entry); current != before {
			return false
		}
		s.replace(key, current, swaps[i].Value)
		return true
	})
}
