package zk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Reaper = (*store)(nil)

// Reap implements driver.Reaper. It returns driver.ErrDenied only if the entry is overdue as far as a reader can determine.
func (s *store) Reap(ctx context.Context, e driver.Entry) (next time.Duration, err error) {
	listed := readExpiry(e.Value)
	if listed.extended() { // a valid hold needs no request; an entry lacks the modification time, so its creation stands in
		if next = min(s.timeLeft(e, listed, e.Created.UnixMilli())); next > 0 {
			return next, nil
		}
	}
	overdue := false
	err = s.withListedNode(ctx, e, func(ctx context.Context, z *zkSession, node string) (err error) {
		if e.Value != nil && !listed.extended() { // the entry of a live waiter needs no read
			if next, err = s.checkPresence(ctx, z, e); err != nil || next > 0 {
				return err
			}
		}
		n, err := z.get(ctx, node)
		if err != nil {
			return err
		}
		// This connection has now seen the entry, and thus the earlier creation of the presence node.
		x, askServer := readExpiry(n.Data), false
		var byWatching time.Duration
		if x.extended() {
			next, byWatching = s.timeLeft(entryOf(e.Queue, e.ID, n), x, n.Stat.Mtime)
			next, askServer = min(next, byWatching), byWatching > 0
			if !x.Lapses.IsZero() {
				next = max(next, reconnectGrace-z.redials.age(z.dials()))
			}
		} else {
			next, err = s.checkPresence(ctx, z, e)
		}
		if err != nil || next > 0 {
			return err
		}
		overdue = true
		if askServer {
			next, err = s.clock.until(ctx, z, path.Dir(node), time.UnixMilli(x.byServer(n.Stat.Mtime)))
			if next = min(next, byWatching); err != nil || next > 0 {
				return err
			}
		}
		return cmp.Or(z.deleteVersion(ctx, node, n.Stat.Version), driver.ErrGone)
	})
	if errors.Is(err, driver.ErrDenied) && !overdue { // the entry is unreadable
		return deniedRetryInterval, nil
	}
	return next, err
}

// reconnectGrace is how long a client spares detached waiters after it has reconnected. They could not be renewed during an outage,
// whereas ZooKeeper restarts the timeouts of the other waiters' sessions.
const reconnectGrace = 8 * time.Second

// A redialLog remembers when a session last reconnected. It is safe for concurrent use.
type redialLog struct {
	mu    sync.Mutex
	dials int
	at    time.Time // zero until the first reconnect
}

// age returns the time since the connection's count of dials was first seen to have the given value.
func (l *redialLog) age(dials int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if dials > l.dials {
		l.dials, l.at = dials, time.Now()
	}
	return min(time.Since(l.at), time.Hour)
}

// presenceInterval is how often a client checks that the owner of a waiting entry is still alive.
const presenceInterval = 5 * time.Second

// A presenceCache has the sessions that were recently alive. The waiter of a pool has an entry in every member's queue, and
// each listing asks about all waiters.
type presenceCache struct {
	mu    sync.Mutex
	alive map[string]time.Time // until when, by session
}

// checkPresence returns how long the owner of a waiting entry counts as alive, or 0 if its session has ended.
func (s *store) checkPresence(ctx context.Context, z *zkSession, e driver.Entry) (time.Duration, error) {
	if e.Queue.Raw != "" { // the owner may have another root
		return time.Hour, nil
	}
	c, session, now := &s.presence, detachableSession(e.ID), time.Now()
	c.mu.Lock()
	if left := c.alive[session].Sub(now); left > 0 {
		c.mu.Unlock()
		return left, nil
	}
	if c.alive == nil {
		c.alive = map[string]time.Time{}
	}
	maps.DeleteFunc(c.alive, func(_ string, until time.Time) bool { return until.Before(now) })
	c.alive[session] = now.Add(presenceInterval) // in advance, so that concurrent callers send no request
	c.mu.Unlock()

	if _, err := z.statUnreadable(ctx, s.presencePath(session)); err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.alive, session)
		return 0, ignoreNoNode(err)
	}
	return presenceInterval, nil
}
