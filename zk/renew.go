package zk

import (
	"context"
	"errors"
	"time"
)

// Renew implements driver.Session. A server on whose connection nothing comes in
// meanwhile may be paused or cut off; another may be well. The library would
// notice after two thirds of the timeout, when it is too late for the holds.
func (s *session) Renew(ctx context.Context) error {
	start := time.Now()
	err := s.zk.sync(ctx)
	if d := s.zk.conn.dialer; d != nil && errors.Is(err, context.DeadlineExceeded) {
		d.drop(start)
	}
	if err != nil {
		return err
	}
	return s.zk.touch(ctx, start)
}

// ttlOf is what is left of a session's timeout for driver.Session.TTL.
//
// What counts is the leader's clock. A follower passes on that it heard from a
// session when the leader next pings it, which is every half tick. A session is
// renewed before its TTL has passed since the last renewal, and the leader knows
// of the renewal half a tick later. So it doesn't end the session in between if
// the timeout is at least the TTL and half a tick. The shortest timeout that a
// server grants is two ticks, unless it is configured otherwise, so half a tick
// is at most a quarter of the timeout. See touch for renewals that come later.
func ttlOf(timeout time.Duration) time.Duration { return timeout * 3 / 4 }

// sync returns when the leader has answered and this server has caught up to the
// moment at which it did. It proves that the session is alive: the leader checks
// that. A ping proves nothing, because a follower that is cut off from its
// leader answers it too.
func (z *zkSession) sync(ctx context.Context) error {
	e := &exchange{op: opSync, body: appendString(nil, z.root)}
	_, err := ask(ctx, z, e, (*fields).string, func() (string, error) { return z.conn.lib.Sync(z.root) })
	return at("sync", z.root, err)
}

var errSilent = errors.New("renewal not confirmed: after a gap in traffic, the ZooKeeper leader may not know yet that the session is active")

// touch sees to it that the leader keeps the session for the TTL from start on, when a sync began
// that has succeeded. A follower may die before it has told the leader of that. Then what had
// arrived before counts, which is not enough after a long silence, as of a process that was
// paused. So the connection is made again: the leader is asked for the session then, and counts
// that.
//
// A user's connection can't be. There the renewal has failed until requests have come for long
// enough that the leader must know of one.
func (z *zkSession) touch(ctx context.Context, start time.Time) error {
	silent, busy := z.silence(start)
	d := z.conn.dialer
	switch {
	case d != nil && silent > z.patience():
		return d.reattach(ctx, start) // if it fails, the next renewal comes over another connection all the same
	case d == nil && busy < z.ttl/3: // half a tick at the most
		return errSilent
	}
	return nil
}

// prove returns when the session is known to live. If it has taken so long since began that this was
// a silence by itself, a user's connection is used until a renewal can succeed: the first one is
// due at once then.
func (z *zkSession) prove(ctx context.Context, began time.Time) error {
	late := false
	return untilAnswered(ctx, func() error {
		start := time.Now()
		if err := z.sync(ctx); err != nil {
			return err
		}
		_, busy := z.silence(start)
		late = late || time.Since(began) > z.patience()
		if late && z.conn.dialer == nil && busy < z.ttl/3 {
			return errSilent
		}
		return nil
	})
}

// silence returns how long nothing had arrived before a request that began at start, and for how
// long requests have come without a silence that is too long. Of both clocks the one counts that
// says more: the monotonic one stands still while the machine is suspended. But no session lives
// through twice its time: then the wall clock was set.
func (z *zkSession) silence(start time.Time) (silent, busy time.Duration) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if !z.last.IsZero() {
		silent = start.Sub(z.last)
		if wall := start.Round(0).Sub(z.last.Round(0)); wall < 2*z.ttl {
			silent = max(silent, wall)
		}
	}
	if z.last = start; silent > z.patience() {
		z.busy = start
	}
	return silent, start.Sub(z.busy)
}

// patience is how long a silence may be. Renewals begin 3/16 of the timeout apart, and a machine
// may be busy. Holds end 21/32 of it after the last one; the leader, who may know only of the one
// before, waits for 11/16.
func (z *zkSession) patience() time.Duration { return z.ttl * 5 / 12 }
