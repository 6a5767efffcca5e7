package recipes

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/ttlpolicy"
)

// This file applies an adaptive TTL to sessions and leases. Two rules keep the deadline ahead of the store's expiry:
//
//   - A request never shortens what a later request has secured. The driver promises that; see driver.VariableTTL.
//   - A request never shortens what an earlier request has secured, even if its reply is lost; see nextTTL.
//
// If the driver makes no promise, a session keeps its first TTL, and the target applies from the next session.

// longestAdaptiveTTL is the longest TTL that every driver.VariableTTL supports.
const longestAdaptiveTTL = 30 * 24 * time.Hour

// adaptTTL makes the client's TTL adaptive, if the range has more than one value. The client must not be in use yet.
func (c *Client) adaptTTL(shortest, longest time.Duration) {
	if longest <= shortest {
		return
	}
	engine := c.Engine()
	c.ttlPolicy = ttlpolicy.New(shortest, longest)
	c.tasks.GoAlways(func() { // exits when the client is closed
		c.ttlPolicy.Monitor(c.ctx, func(from, to time.Duration) { c.opts.Trace.ttlChanged(engine, from, to) })
	})
}

// SetTargetTTL sets the target of an adaptive TTL, for example before a step that is known to stall the process. The
// value is rounded up to a step within the configured range. It applies from the next renewal, or on etcd and ZooKeeper
// from the next session, and then keeps adapting. SetTargetTTL does nothing if the TTL is fixed.
func (c *Client) SetTargetTTL(ttl time.Duration) {
	if p := c.ttlPolicy; p != nil {
		p.SetTarget(ttl)
	}
}

// ttl returns the TTL of the session's last successful renewal, or else its first TTL.
func (s *session) ttl() time.Duration { return time.Duration(s.confirmedTTL.Load()) }

// nextTTL returns the TTL for a renewal that starts now, and whether it is the target. It never ends before the expiry
// that the holders already rely on, so the TTL shrinks gradually and the deadline never moves back.
func (s *session) nextTTL(now time.Time) (ttl time.Duration, isTarget bool) {
	if s.variable == nil {
		return s.ttl(), true
	}
	target := s.client.ttlPolicy.Target()
	left, _ := s.remaining(now)
	secured := (left + s.margin() + time.Millisecond - 1).Truncate(time.Millisecond) // stores count in milliseconds
	ttl = max(target, min(secured, s.ttl()))
	return ttl, ttl == target
}

// observeDelay reports to the client's policy how overdue the next successful renewal is.
func (s *session) observeDelay() {
	if p := s.client.ttlPolicy; p != nil {
		p.Observe(-s.untilRenewal())
	}
}

// ttlField is the name of entryMeta.TTL in JSON.
const ttlField = "adaptive_ttl"

// appendTTL adds an adaptive TTL to metadata.
func appendTTL(meta []byte, ttl time.Duration) []byte {
	return appendRawField(meta, ttlField, strconv.AppendQuote(nil, ttl.String()))
}

// withTTL adds a TTL to the metadata of a lock's new entry, so that an operator can tell how long a break may take.
func (c *Client) withTTL(meta []byte, ttl time.Duration) []byte {
	switch seconds := int64((ttl + time.Second - 1) / time.Second); {
	case c.ttlPolicy != nil:
		return appendTTL(meta, ttl)
	case ttl != defaultLeaseTTL: // which readers assume
		return appendRawField(meta, "ttl_s", strconv.AppendInt(nil, seconds, 10))
	}
	return meta
}

// withTTL is Client.withTTL for an entry of q.
func (s *session) withTTL(q driver.Queue, meta []byte) []byte {
	if q.Space != driver.SpaceLock {
		return meta
	}
	return s.client.withTTL(meta, time.Duration(s.settledTTL.Load()))
}

// displayedTTL returns the adaptive TTL to record in an entry of q, or 0 if there is none.
func (s *session) displayedTTL(q driver.Queue) time.Duration {
	if s.client.ttlPolicy == nil || q.Space != driver.SpaceLock {
		return 0
	}
	return time.Duration(s.settledTTL.Load())
}

// recordTTL updates, in the background, the entries of holds that show another TTL than the session's.
func (s *session) recordTTL() {
	if s.variable == nil || !s.recordingTTL.CompareAndSwap(false, true) {
		return
	}
	current := bytes.Trim(appendTTL(nil, time.Duration(s.settledTTL.Load())), ",}")
	var outdated []*Hold
	s.mu.Lock()
	for q, entries := range s.entries {
		for _, qe := range entries {
			if q.Space == driver.SpaceLock && qe.hold != nil && !bytes.Contains(qe.stored.Value, current) {
				outdated = append(outdated, qe.hold)
			}
		}
	}
	s.mu.Unlock()
	if len(outdated) == 0 {
		s.recordingTTL.Store(false)
		return
	}
	s.client.spawn(func() { // each update ends with its hold or its timeout
		defer s.recordingTTL.Store(false)
		for _, h := range outdated {
			ctx, cancel := context.WithTimeout(h.ctx, s.ttl()/renewDivisor)
			_ = h.updateMeta(ctx, "record the TTL of lock", nil) // the next renewal tries again
			cancel()
		}
	})
}

// done ends a use of the session that began with sessionSlot.session. It does nothing if s is nil.
func (s *session) done() {
	if s != nil {
		s.users.Add(-1)
	}
}

// idle reports whether the session has no entries and no call is using it.
func (s *session) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.users.Load() == 0 && s.entryCount == 0
}

// rotateLocked retires the slot's session if it is idle, and only a new session can have the target TTL. The caller
// must hold Client.mu.
func (slot *sessionSlot) rotateLocked() {
	c, s := slot.client, slot.current
	if c.ttlPolicy == nil || s == nil || s.variable != nil || s.requestedTTL == c.ttlPolicy.Target() || !s.idle() {
		return
	}
	slot.current = nil
	c.tasks.GoAlways(func() { // exits when the session has ended
		// On ZooKeeper, requests that need no session share its connection, so they get time to finish.
		ctx, cancel := context.WithCancel(slot.ctx)
		defer cancel()
		defer context.AfterFunc(s.ctx, cancel)()
		for retry.Sleep(ctx, s.margin()) == nil {
			if s.idle() {
				break
			}
		}
		s.terminate(&LostError{Reason: LostClosed})
	})
}

// openSession opens a session in the store. It also returns the TTL that it requested, or 0 if the TTL is fixed.
func (c *Client) openSession(ctx context.Context) (_ *storeSession, requested time.Duration, err error) {
	var drv driver.Session
	if c.ttlPolicy == nil {
		drv, err = c.store.Connect(ctx)
	} else {
		requested = c.ttlPolicy.Target()
		drv, err = c.store.adaptive.ConnectFor(ctx, requested)
	}
	if err != nil {
		return nil, 0, err
	}
	return c.resolveSession(drv), requested, nil
}
