package zk

import (
	"context"
	"maps"
	"path"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Reaper = (*store)(nil)

// Reap implements driver.Reaper.
func (s *store) Reap(ctx context.Context, e driver.Entry) (next time.Duration, err error) {
	err = s.withNode(ctx, e, func(ctx context.Context, z *zkSession, node string) (err error) {
		if e.Value != nil && readExpiry(e.Value).TTL == 0 { // the entry of a live waiter needs no read
			if next, err = s.checkPresence(ctx, z, e); err != nil || next > 0 {
				return err
			}
		}
		n, err := z.get(ctx, node)
		if err != nil {
			return err
		}
		// This connection has now seen the entry, and thus the earlier creation of the presence node.
		if expires := expiryOf(n); expires != 0 {
			next, err = s.clock.until(ctx, z, path.Dir(node), time.UnixMilli(expires))
		} else {
			next, err = s.checkPresence(ctx, z, e)
		}
		if err != nil || next > 0 {
			return err
		}
		if _, err := call(ctx, z, func() (struct{}, error) { return struct{}{}, z.conn.lib.Delete(node, n.Stat.Version) }); err != nil {
			return opError("delete", node, err)
		}
		return driver.ErrGone
	})
	return next, err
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

// A serverClock reads the clock of the ensemble's leader, which only the reply to a write reveals.
type serverClock struct {
	mu            sync.Mutex
	reading, when time.Time // the server's time, and the local time at which the reply arrived
}

// maxReadingAge is how long a reading is used for estimates.
const maxReadingAge = 10 * time.Minute

// until returns the time until t by the server's clock. A result of 0 or less is never an estimate. To read the clock, it
// writes the node at dir, whose data is unused.
func (c *serverClock) until(ctx context.Context, z *zkSession, dir string, t time.Time) (time.Duration, error) {
	c.mu.Lock()
	reading, age := c.reading, time.Since(c.when)
	c.mu.Unlock()
	if left := t.Sub(reading) - age; age < maxReadingAge && left > 0 {
		return left, nil
	}
	stat, err := z.set(ctx, dir, nil, anyVersion)
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading, c.when = time.UnixMilli(stat.Mtime), time.Now()
	return t.Sub(c.reading), nil
}
