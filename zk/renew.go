package zk

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/zk/internal/wire"
)

// RenewalInterval implements driver.RenewalPacer. With the default settings, followers take 10 s to notice a silent
// leader, and no server grants an effective TTL above 30 s. Renewing every quarter of that would leave too little of it.
// With any TTL, two intervals must be well below maxLag, or confirmRenewal would reject renewals that are on time.
func (s *session) RenewalInterval() time.Duration { return s.TTL() / 12 }

// Renew implements driver.Session. If the renewal times out with no incoming traffic, the server may be paused or
// partitioned, so Renew switches to another one. With a short TTL, that happens before the connection's own pings notice.
func (s *session) Renew(ctx context.Context) error {
	start := time.Now()
	err := s.zk.sync(ctx)
	if t := s.zk.conn.transport; t != nil && errors.Is(err, context.DeadlineExceeded) {
		t.DropIfIdle(start)
	}
	if err != nil {
		return err
	}
	return s.zk.confirmRenewal(ctx, start)
}

// effectiveTTL returns the part of a session timeout that driver.Session.TTL can promise.
//
// The leader decides when a session expires. A follower reports session activity when the leader next pings it, which
// happens every half tick. Renewals are less than one TTL apart, and the leader learns of each one up to half a tick
// late, so the timeout must be at least the TTL plus half a tick. By default, the shortest timeout is two ticks, so
// half a tick is at most a quarter of the timeout. See confirmRenewal for late renewals.
func effectiveTTL(timeout time.Duration) time.Duration { return timeout * 3 / 4 }

// sync returns once the leader has replied and the connected server has caught up to that point. It proves that the
// session is alive, because a server that has caught up with an expiry closes the connection. A ping proves nothing,
// because a follower that is partitioned from its leader still answers pings.
func (z *zkSession) sync(ctx context.Context) error {
	confirm := z.syncs.begin()
	_, err := roundTrip(ctx, z, wire.Sync(z.root), (*wire.Request).Path, func() (string, error) { return z.conn.lib.Sync(z.root) })
	if err == nil {
		confirm()
	}
	return opError("sync", z.root, err)
}

var errUnconfirmed = errors.New("renewal not confirmed: after a gap in traffic, the ZooKeeper leader may not know yet that the session is active")

// confirmRenewal ensures that the leader keeps the session until the deadline of a renewal, whose sync began at start
// and has just succeeded.
//
// A follower can crash before it reports the sync to the leader. The leader then counts from earlier activity, which can
// be too old after a gap, such as a paused process. In that case, confirmRenewal reconnects, because the leader itself
// validates and renews a session that attaches. A user's connection can't be reconnected, so its renewals fail until
// the leader must have learned that the gap has ended.
func (z *zkSession) confirmRenewal(ctx context.Context, start time.Time) error {
	since, confirmed := z.activity.record(start, time.Now(), z.ttl)
	switch {
	case confirmed:
		return nil
	case z.conn.transport == nil:
		return errUnconfirmed
	}
	return z.conn.transport.Reattach(ctx, since) // does nothing after a recent failover
}

// verifyAlive returns once the session is known to be alive. Before that, pings kept it active, so the time since the
// last sync is no reason to reconnect. If connecting took longer than maxLag, too little time would remain for renewals
// that fail, so on a user's connection verifyAlive keeps syncing until confirmRenewal would succeed.
func (z *zkSession) verifyAlive(ctx context.Context, connectStart time.Time) error {
	return retryUntilReply(ctx, func() error {
		start := time.Now()
		if err := z.sync(ctx); err != nil {
			return err
		}
		if z.conn.transport != nil {
			z.activity.reset(start)
			return nil
		}
		if err := z.confirmRenewal(ctx, start); time.Since(connectStart) > maxLag(z.ttl) {
			return err
		}
		return nil
	})
}
