package zk

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// A syncLog records when a session's server last proved that it is current.
type syncLog struct {
	mu        sync.Mutex
	sent      time.Time // when the latest sync began
	confirmed time.Time // when the latest successful sync began
}

// begin records the start of a sync. The caller calls confirm if the sync succeeds.
func (l *syncLog) begin() (confirm func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	start := time.Now()
	l.sent = start
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if start.After(l.confirmed) {
			l.confirmed = start
		}
	}
}

func (l *syncLog) ages() (sent, confirmed time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.sent), time.Since(l.confirmed)
}

// keepSyncing makes a lagging server show itself to a session that is not renewed, which the transport then moves. Its
// interval is just above that of renewals, so a session that is renewed sends nothing more. It returns when the session ends.
func (z *zkSession) keepSyncing() {
	for z.ctx.Err() == nil {
		if sent, _ := z.syncs.ages(); sent < z.ttl/11 {
			retry.Sleep(z.ctx, z.ttl/11-sent)
			continue
		}
		_ = z.sync(z.ctx) // checkCurrent reports the consequence
	}
}

// checkCurrent returns an error if what the session's watches have reported may be almost half a TTL old.
func (z *zkSession) checkCurrent() error {
	if _, age := z.syncs.ages(); age > z.ttl*5/12 {
		return fmt.Errorf("%w: %w from the ZooKeeper leader for %v", driver.ErrLagging, wire.ErrNoResponse, age.Round(100*time.Millisecond))
	}
	return nil
}

// pin delays a move to another server for a write whose outcome can be unknown after a lost reply. It does so for at most half
// of the caller's remaining time, because the caller is better off with a retry than with a timeout.
func (z *zkSession) pin(ctx context.Context) (unpin func()) {
	if z.conn.transport == nil {
		return func() {}
	}
	release := z.conn.transport.Pin(ctx)
	deadline, ok := ctx.Deadline()
	if !ok {
		return release
	}
	timer := time.AfterFunc(time.Until(deadline)/2, release)
	return func() {
		timer.Stop()
		release()
	}
}
