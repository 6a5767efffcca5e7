package zk

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ZooKeeper lists all children of a node in one reply, so driver.SpaceRecord has two more levels of containers:
// ROOT/SPACE/OBJECT/SHARD/HASH. The shard is the start of the hash.
const shardDigits = 2

// splitRecord returns the node of the object that a record's name or prefix belongs to, and the rest of the name.
func (s *store) splitRecord(name string) (objectDir, hash string) {
	object, hash, _ := strings.Cut(name, driver.PartSeparator)
	return s.spacePath(driver.SpaceRecord) + "/" + driver.Escape(object), hash
}

// recordDir returns the path of a record's node.
func (s *store) recordDir(name string) (string, error) {
	objectDir, hash := s.splitRecord(name)
	if len(hash) < shardDigits || driver.Escape(hash) != hash {
		return "", invalid("name", "does not end with a hash")
	}
	return objectDir + "/" + hash[:shardDigits] + "/" + hash, nil
}

// isRecordNode reports whether a node is below the space of records.
func (s *store) isRecordNode(node string) bool {
	return strings.HasPrefix(node, s.spacePath(driver.SpaceRecord)+"/")
}

// forEachShard calls f concurrently with the path of each shard that can have records in a prefix scope.
func (s *store) forEachShard(ctx context.Context, z *zkSession, scope driver.Scope, f func(ctx context.Context, shard string) error) error {
	objectDir, prefix := s.splitRecord(scope.Name)
	if len(prefix) >= shardDigits {
		return ignoreNoNode(f(ctx, path.Join(objectDir, prefix[:shardDigits])))
	}
	list, err := z.children(ctx, objectDir)
	if err != nil {
		return ignoreNoNode(err)
	}
	shards := slices.DeleteFunc(slices.Clone(list.Names), func(name string) bool { return !strings.HasPrefix(name, prefix) })
	return parallel.For(ctx, len(shards), maxConcurrentReads, func(ctx context.Context, i int) error {
		return ignoreNoNode(f(ctx, path.Join(objectDir, shards[i])))
	})
}

// listRecords returns the records in a prefix scope.
func (s *store) listRecords(ctx context.Context, z *zkSession, scope driver.Scope) (queues []queueNode, err error) {
	object, prefix, _ := strings.Cut(scope.Name, driver.PartSeparator)
	var mu sync.Mutex
	err = s.forEachShard(ctx, z, scope, func(ctx context.Context, shard string) error {
		list, err := z.children(ctx, shard)
		mu.Lock()
		defer mu.Unlock()
		for _, hash := range list.Names {
			name := object + driver.PartSeparator + hash
			if dir, _ := s.recordDir(name); dir == shard+"/"+hash && strings.HasPrefix(hash, prefix) { // skips foreign nodes
				queues = append(queues, queueNode{driver.Queue{Space: scope.Space, Name: name}, dir})
			}
		}
		return err
	})
	return queues, err
}

// countRecords returns the number of containers in a prefix scope. A record's container is deleted with its value.
func (s *store) countRecords(ctx context.Context, z *zkSession, scope driver.Scope) (int, error) {
	if _, prefix := s.splitRecord(scope.Name); len(prefix) > shardDigits {
		queues, err := s.listRecords(ctx, z, scope)
		return len(queues), err
	}
	var n atomic.Int64
	err := s.forEachShard(ctx, z, scope, func(ctx context.Context, shard string) error {
		stat, err := z.stat(ctx, shard)
		if err == nil {
			n.Add(int64(stat.NumChildren))
		}
		return err
	})
	return int(n.Load()), err
}
