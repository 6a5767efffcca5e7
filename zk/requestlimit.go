package zk

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
)

// A server closes the connection on a request over jute.maxbuffer, and doesn't reveal that limit. The client could not tell this
// from a lost reply. So before it sends a batch that is larger than any earlier one, it tries a read of twice that size. The
// margin is for the transaction that the leader sends to the followers, which is larger than the request.

// safeRequestBytes is the size of a batch that needs no trial.
const safeRequestBytes = 2 << 10

// A requestLimit is what a store knows about jute.maxbuffer. It is safe for concurrent use.
type requestLimit struct {
	turn     chan struct{} // held during a trial
	accepted atomic.Int64  // a batch of this size is safe
	ceiling  atomic.Int64  // a larger batch is not worth a trial
}

func newRequestLimit(o *Options) *requestLimit {
	l := &requestLimit{turn: make(chan struct{}, 1)}
	l.accepted.Store(safeRequestBytes)
	if !o.DisconnectIsLoss { // a failed trial would end the session
		l.ceiling.Store(int64(min(maxRequestBytes, o.MaxSessionBytes/2)))
	}
	return l
}

// most returns an upper bound for batchRoom.
func (l *requestLimit) most() int { return int(max(l.accepted.Load(), l.ceiling.Load())) }

// batchRoom returns the size in bytes that the operations of a batch may have. It tries to make that at least want.
func (s *store) batchRoom(ctx context.Context, z *zkSession, want int) (int, error) {
	l := s.requestLimit
	for l.accepted.Load() < min(int64(want), l.ceiling.Load()) {
		if err := s.tryLargerRequest(ctx, z, int64(want)); err != nil {
			return 0, err
		}
	}
	return int(l.accepted.Load()), nil
}

// tryLargerRequest raises the accepted size or lowers the ceiling, unless another caller has just done so.
func (s *store) tryLargerRequest(ctx context.Context, z *zkSession, want int64) error {
	l := s.requestLimit
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	accepted, ceiling := l.accepted.Load(), l.ceiling.Load()
	if accepted >= min(want, ceiling) {
		return nil
	}
	size := min(max(want, 2*accepted), ceiling)
	_, err := z.statUnreadable(ctx, s.opts.Root+"/"+strings.Repeat("X", 2*int(size)))
	switch {
	case ignoreNoNode(err) == nil:
		l.accepted.Store(size)
	case ctx.Err() != nil || z.ctx.Err() != nil:
		return z.checkReply(ctx.Err())
	default:
		l.ceiling.Store(size / 4) // a large step, because each failure costs a reconnect
		if s.opts.Warn != nil {
			s.opts.Warn(fmt.Sprintf("ZooKeeper did not answer a request of %d KiB, so batches stay smaller; if jute.maxbuffer is that low, set %s below it",
				2*size>>10, sessionBytesParameter))
		}
	}
	return nil
}
