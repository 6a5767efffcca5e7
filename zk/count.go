package zk

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// maxCountSample is the number of containers that Count inspects at most.
const maxCountSample = 256

// Count implements driver.Counter.
func (s *store) Count(ctx context.Context, scope driver.Scope, limit int) (n int, err error) {
	err = retryUntilReply(ctx, func() error {
		z, err := s.freshSession(ctx, synced)
		if err == nil {
			n, err = s.count(ctx, z, scope, limit)
		}
		return asInterrupted(err)
	})
	return n, err
}

func (s *store) count(ctx context.Context, z *zkSession, scope driver.Scope, limit int) (total int, _ error) {
	if scope.Space == driver.SpaceRecord {
		return s.countRecords(ctx, z, scope)
	}
	folders, err := s.spaceFolders(ctx, scope, scope.Space)
	if err != nil {
		return 0, err
	}
	groups, err := s.groupFolders(ctx, z, scope, scope.Space)
	if err != nil {
		return 0, err
	}
	folders = append(groups, folders...)
	for _, share := range []int{limit, 0} { // a sum of upper bounds counts only if it is below the limit
		total = 0
		for _, f := range folders {
			n, err := s.countFolder(ctx, z, scope, f, share)
			if err != nil {
				return 0, err
			}
			total += n
		}
		if total < limit || len(folders) == 1 {
			break
		}
	}
	return total, nil
}

// countFolder tries increasingly expensive upper bounds until one is below limit: the number of containers in the folder, and
// then the number in scope. A container can outlive its value by minutes, so the last step checks a sample of them.
func (s *store) countFolder(ctx context.Context, z *zkSession, scope driver.Scope, f folder, limit int) (int, error) {
	stat, err := z.stat(ctx, f.path)
	if err != nil {
		return 0, ignoreNoNode(err)
	}
	if int(stat.NumChildren) < limit {
		return int(stat.NumChildren), nil
	}
	queues, err := s.listContainers(ctx, z, scope, f, int(stat.NumChildren))
	if err != nil || len(queues) < limit {
		return len(queues), err
	}
	rand.Shuffle(len(queues), func(i, j int) { queues[i], queues[j] = queues[j], queues[i] })
	sample := queues[:min(len(queues), maxCountSample)]
	var used atomic.Int64
	err = parallel.For(ctx, len(sample), maxConcurrentReads, func(ctx context.Context, i int) error {
		stat, err := z.stat(ctx, sample[i].dir)
		if err == nil && stat.NumChildren > 0 {
			used.Add(1)
		}
		return ignoreNoNode(err)
	})
	return int(used.Load()) * len(queues) / max(1, len(sample)), err
}

// listContainers returns the queues in scope in a folder of the given size. It lists a large folder on a side connection
// if it can, so that the reply does not delay renewals.
func (s *store) listContainers(ctx context.Context, z *zkSession, scope driver.Scope, f folder, size int) ([]queueNode, error) {
	if s.userConn == nil && size > maxSessionSpace {
		if side, err := s.spaceSide.acquire(ctx, s); err == nil {
			defer side.release()
			reader := newBatchReader(side.conn)
			if queues, err := s.listQueues(ctx, &reader, scope, f); err == nil {
				return queues, nil
			}
		}
	}
	queues, _, err := s.findQueues(ctx, z, scope, []folder{f}, false)
	return queues, err
}

var _ driver.Counter = (*store)(nil)
