package etcd

import (
	"context"
	"errors"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// etcd keeps working on a request that has timed out. If it is only slow, a retry adds to its load, and fares no better with
// the same timeout. So while the member responds, the timeout follows the duration of recent requests. A member that is far
// behind rejects writes at once instead, and their retries then wait for about as long as a timeout would have taken.

const (
	// timeoutFactor is the timeout of an attempt, as a multiple of the slowest recent request.
	timeoutFactor = 4
	// maxTimeoutFactor bounds the timeout of an attempt, as a multiple of requestTimeout.
	maxTimeoutFactor = 8
)

// A slowLog remembers the recent signs of overload. It is safe for concurrent use.
type slowLog struct {
	mu          sync.Mutex
	respondedAt time.Time // when a member last completed a check
	rejectedAt  time.Time // when a member last rejected a write because it is behind
	slowest     time.Duration
	endedAt     time.Time // when the slowest request ended
}

// recordResponse records the reply to a check that was sent at start.
func (l *slowLog) recordResponse(start time.Time) {
	l.recordStall(start, true)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.respondedAt = time.Now()
}

func (l *slowLog) recordRejection() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rejectedAt = time.Now()
}

// recordStall records the end of a stalled request that was sent at start. An unanswered request counts only if a check has
// succeeded meanwhile, because callers should not wait longer during an outage.
func (l *slowLog) recordStall(start time.Time, answered bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if took := now.Sub(start); (answered || l.respondedAt.After(start)) && took > l.slowestLocked() {
		l.slowest, l.endedAt = took, now
	}
}

func (l *slowLog) slowestLocked() time.Duration {
	if l.slowest > 0 && time.Since(l.endedAt) > problemMemory {
		l.slowest = 0
	}
	return l.slowest
}

// attemptTimeout returns the timeout of an attempt that starts now.
func (s *store) attemptTimeout() time.Duration {
	l := &s.health.slow
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(max(timeoutFactor*l.slowestLocked(), s.requestTimeout), maxTimeoutFactor*s.requestTimeout)
}

// extraTimeout returns by how much overload currently extends a timeout.
func (s *store) extraTimeout() time.Duration { return s.attemptTimeout() - s.requestTimeout }

// readPatiently is like read, but retries a timeout while that makes the next one longer. It is for cheap reads whose failure
// would make the caller sort a queue.
func (s *store) readPatiently(ctx context.Context, revision int64, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	for {
		timeout := s.attemptTimeout()
		resp, err := s.read(ctx, revision, key, opts...)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || s.attemptTimeout() <= timeout {
			return resp, err
		}
	}
}

// backOff waits before a retry, or until ctx is done. The long wait after a rejection ends if the client leaves that member.
func (s *store) backOff(ctx context.Context, backoff *retry.Backoff) {
	l := &s.health.slow
	l.mu.Lock()
	rejected := time.Since(l.rejectedAt) < checkInterval
	l.mu.Unlock()
	if rejected {
		wait, cancel := context.WithTimeout(ctx, retry.Jitter(s.attemptTimeout()))
		defer cancel()
		s.client.ActiveConnection().WaitForStateChange(wait, connectivity.Ready)
	}
	backoff.Wait(ctx)
}
