package worker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// A partition has enough shards that almost every member gets one. Members keep leaving and rejoining.
const (
	shards           = 12
	settleDelay      = 200 * time.Millisecond
	minPartitionTime = 2 * time.Second
	maxPartitionTime = 5 * time.Second
	maxWriteInterval = 300 * time.Millisecond // between fenced writes for a shard
)

// joinPartition joins a partition, serves its assigned shards, and leaves after a random time.
func (l *loop) joinPartition(ctx context.Context, p *recipes.Partition) {
	stay := minPartitionTime + time.Duration(l.rand.Int64N(int64(maxPartitionTime-minPartitionTime)))
	memberCtx, cancel := context.WithTimeout(ctx, stay)
	defer cancel()
	joined := l.log.Now()
	err := p.Run(memberCtx, func(ctx context.Context, shard *recipes.Shard) error {
		l.serveShard(ctx, joined, fmt.Sprintf("%s/%d", p.Name(), shard.Index()), shard.Token())
		return nil
	})
	if !errors.Is(err, context.Cause(memberCtx)) && !l.isClosedError(err) { // Run returns early only for errors that retrying cannot fix
		l.log.Add(history.Event{Type: history.Violation, Name: "shards", Err: fmt.Sprintf("%s left partition %q unexpectedly: %v", l.config.Proc, p.Name(), err)})
	}
}

// serveShard makes fenced writes until the shard is reassigned or lost.
func (l *loop) serveShard(ctx context.Context, joined time.Duration, name string, token uint64) {
	e := history.Event{T: joined, Loop: l.name, Op: l.ops.Add(1), Type: history.Called, Kind: history.Shard, Name: name, Token: token}
	shardLoop := &loop{Process: l.Process, name: l.name, rand: rand.New(rand.NewPCG(l.config.Seed, uint64(e.Op)))}
	l.log.Add(e)
	e.T = 0
	defer func() {
		e.Type = history.Release
		l.log.Add(e)
	}()
	defer shardLoop.recordGrant(ctx, e)()
	for ctx.Err() == nil {
		shardLoop.fencedWrite(ctx, e)
		shardLoop.pause(ctx, maxWriteInterval/10, maxWriteInterval)
	}
}
